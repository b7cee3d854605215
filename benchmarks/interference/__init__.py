"""What do a broker's other tasks and other clients cost a producer or a consumer?"""
