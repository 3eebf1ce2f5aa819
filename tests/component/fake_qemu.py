# SPDX-License-Identifier: GPL-2.0-or-later
"""A QMP server on the given socket that exits at the second power button."""

import json
import socket
import sys

UNPROTECTED = {"role": "none", "state": "none", "generation": 0, "reason": "",
               "instance": "", "peer": "", "checkpoint": 0}


def main():
    listener = socket.create_server(sys.argv[1], family=socket.AF_UNIX)
    print("ready", flush=True)
    connection, _ = listener.accept()

    def send(message):
        connection.sendall(json.dumps(message).encode() + b"\n")

    send({"QMP": {"version": {}, "capabilities": []}})
    presses = 0
    for command in map(json.loads, connection.makefile()):
        result = UNPROTECTED if command["execute"] == "query-kemari" else {}
        send({"return": result, "id": command.get("id")})
        presses += command["execute"] == "system_powerdown"
        if presses == 2:
            return


if __name__ == "__main__":
    main()
