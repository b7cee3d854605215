collect_ignore = ["native"]  # a Windows Python runs that folder
