def find(steps, history, ours, kafka):
    return None
