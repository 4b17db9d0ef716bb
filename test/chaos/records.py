"""The data that the VMs produce; app/chaos_log.erl defines its encoding."""
import json
import re
from collections import namedtuple
from types import SimpleNamespace

Entry = namedtuple('Entry', 'table key pid metadata')

# A problem becomes a finding if it lasts. Its kind and subject identify it from one snapshot to the next. If it is
# about a key, then `key` is the pair of table and key whose history explains it.
Problem = namedtuple('Problem', 'kind subject text key', defaults=[None])


def frozen(value):
    """Turns JSON arrays into tuples, so that Erlang terms can be members of sets."""
    if isinstance(value, list):
        return tuple(map(frozen, value))
    if isinstance(value, dict):
        return {key: frozen(member) for key, member in value.items()}
    return value


def host_of(name):
    """Returns the number of the host of a pid or a node name. A name that lacks it ends with the host's address."""
    return int((re.match(r'n(\d+)', name) or re.search(r'\.(\d+)$', name))[1])


def vm_of(pid):
    """Unlike the host, the VM of a pid changes with each restart."""
    return pid.rpartition('/')[0]


def is_ok(result):
    return result == 'ok' or isinstance(result, tuple) and result[0] == 'ok'


def error_of(result):
    """Returns the reason of `{error, Reason}` without its details, and None for any other result."""
    if not isinstance(result, tuple) or result[0] != 'error':
        return None
    return result[1][0] if isinstance(result[1], tuple) else result[1]


class Log:
    """Follows a file to which the VMs append one JSON record per line."""

    def __init__(self, path):
        path.touch()
        self._file = path.open('rb')
        self._unfinished_line = b''

    def new_records(self):
        *lines, self._unfinished_line = (self._unfinished_line + self._file.read()).split(b'\n')
        return [SimpleNamespace(**frozen(json.loads(line))) for line in lines]
