"""What do applications wait for, lose or repeat when a broker, a machine or a consumer fails or is replaced?"""
