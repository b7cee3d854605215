"""The part of an editor that talks to debugpy, in the Debug Adapter Protocol."""

import contextlib
import itertools
import json
import socket
import threading

from tests.support.polling import eventually


class Debugger:
    """As an editor does by default, it follows subprocesses and stops at uncaught exceptions. It then continues."""

    def __init__(self, port):
        self.stops, self.sessions = [], 0
        self._port = port
        self._attach({"justMyCode": True})

    def _attach(self, arguments):
        connection = socket.socket()
        eventually(lambda: connection.connect_ex(("127.0.0.1", self._port)) == 0, "debugpy's port", 60)
        self.sessions += 1
        threading.Thread(target=self._follow, args=(connection, arguments), daemon=True).start()

    def _follow(self, connection, configuration):
        numbers = itertools.count(1)

        def send(command, **arguments):
            body = json.dumps({"seq": next(numbers), "type": "request", "command": command, "arguments": arguments})
            connection.sendall(f"Content-Length: {len(body)}\r\n\r\n{body}".encode())

        with connection, connection.makefile("rb") as file, contextlib.suppress(ConnectionError):
            send("initialize", adapterID="debugpy", pathFormat="path")
            send("attach", **configuration)
            while header := file.readline():
                file.readline()
                message = json.loads(file.read(int(header.partition(b":")[2])))
                match message.get("event"):
                    case "initialized":
                        send("setExceptionBreakpoints", filters=["uncaught"])
                        send("configurationDone")
                    case "debugpyAttach":
                        self._attach(message["body"])
                    case "stopped":
                        self.stops.append(message["body"])
                        send("continue", threadId=message["body"]["threadId"])
                    case "terminated":
                        return
