"""The harness's end of the control connection to one VM. app/chaos_control.erl is the other end."""
import json
import socket
import struct

from records import frozen


class Control:
    """Each start of a VM gets a new socket, so a connection of an earlier VM cannot be taken for its own."""

    def __init__(self, path):
        self.path = path
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(path)
        self._listener.listen()
        self._listener.setblocking(False)
        self._connection = None
        self._received = b''
        self._last_id = 0

    @property
    def is_connected(self):
        return self._connection is not None

    def accept(self):
        """Returns whether the VM has connected just now."""
        try:
            self._connection, _ = self._listener.accept()
        except BlockingIOError:
            return False
        return True

    def send(self, expression):
        """Has the VM evaluate an expression, without waiting for it. The VM may be paused or dead."""
        self._last_id += 1
        request = struct.pack('>I', self._last_id) + expression.encode()
        try:
            self._connection.sendall(struct.pack('>I', len(request)) + request)
        except OSError:
            pass

    def ask(self, expression, timeout):
        """Returns the value of an expression, or None if the VM does not answer."""
        self._connection.settimeout(timeout)
        self.send(expression)
        try:
            while (reply := self._next_reply())['id'] != self._last_id:
                pass
        except (OSError, EOFError):
            return None
        return reply['value']

    def _next_reply(self):
        """Consumes only whole replies, so that a timeout does not corrupt the stream."""
        self._fill(4)
        end = 4 + struct.unpack_from('>I', self._received)[0]
        self._fill(end)
        reply, self._received = self._received[4:end], self._received[end:]
        return frozen(json.loads(reply))

    def _fill(self, size):
        while len(self._received) < size:
            data = self._connection.recv(65536)
            if not data:
                raise EOFError
            self._received += data
