"""A synchronous streaming replica, and the moves of the database's address to it."""
import shutil
import subprocess
import time

import server


def create():
    """The default of synchronous_commit is off, so only the package's own setting protects its commits."""
    # The chain is there from the start, so that the connections before the first move are tracked.
    _nft('add table ip database; add chain ip database moves { type nat hook prerouting priority 0; }')
    _move_address()
    server.query('ALTER SYSTEM SET synchronous_commit = off')
    server.query("ALTER SYSTEM SET synchronous_standby_names = '*'")
    server.query("ALTER SYSTEM SET wal_keep_size = '256MB'")
    _rebuild()
    server.query('SELECT pg_reload_conf()')


def fail_over():
    """The primary crashes, and returns as a copy of its successor."""
    server.crash()
    _promote()
    _move_address()
    _rebuild()


def switch_over():
    """The old primary answers as a standby before the address moves, so the pools connect to it again."""
    server.run('pg_ctl', 'stop', '--wait', '--mode=fast')
    _promote()
    _rebuild()
    time.sleep(5)
    _move_address()


def _standby():
    return next(each for each in server.INSTANCES if each != server.primary)


def _promote():
    server.primary = _standby()
    server.run('pg_ctl', 'promote', '--wait')


def _rebuild():
    standby = _standby()
    shutil.rmtree(standby.data, ignore_errors=True)
    server.run('pg_basebackup', '--pgdata', standby.data, '--write-recovery-conf', '--checkpoint=fast', '--no-sync')
    server.start(standby)


def _move_address():
    """As with a change in DNS, a connection stays with the server that it has reached."""
    rule = f'ip daddr {server.ADDRESS} tcp dport {server.PORT} dnat to {server.ADDRESS}:{server.primary.port}'
    _nft(f'flush chain ip database moves; add rule ip database moves {rule}')


def _nft(commands):
    subprocess.run(['nft', commands], check=True)
