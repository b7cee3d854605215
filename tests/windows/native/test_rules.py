"""The rules that the other tests rely on. Under Wine these check `rules`, and on Windows they check our facts."""

from support import python


def test_a_folder_with_an_open_file_cannot_be_renamed(tmp_path):
    program = """
import os, win32file
os.mkdir("a")
handle = win32file.CreateFile("a/file", win32file.GENERIC_WRITE, 7, None, win32file.CREATE_NEW, 0, 0)
try:
    os.rename("a", "b")
except PermissionError as error:
    print(error.winerror)
handle.Close()
os.rename("a", "b")
"""
    assert python(program, directory=tmp_path) == "5"


def test_a_path_with_the_prefix_may_be_long_but_has_no_slashes(tmp_path):
    program = r"""
import os
os.mkdir(folder := "\\\\?\\" + os.path.abspath("x" * 255))
try:
    open(folder + "/file", "w")
except OSError:
    print("refused")
os.rmdir(folder)
"""
    assert python(program, directory=tmp_path) == "refused"


def test_a_refused_connection_is_slow_except_for_ours():
    program = """
import socket
from odradek.platform.sockets import connect
with socket.create_server(("127.0.0.1", 0)) as listener:
    address = listener.getsockname()
for attempt in (socket.create_connection, connect):
    try:
        attempt(address, 0.4)
    except OSError as error:
        print(type(error).__name__)
"""
    assert python(program).split() == ["TimeoutError", "ConnectionRefusedError"]
