"""A synchronous streaming replica, and the moves of the database's address or name to it."""
import dataclasses
import subprocess
import time

import database

_standby = None


def create(address=database.ADDRESS, port=database.PORT + 1):
    """The default of synchronous_commit is off, so only the package's own setting protects its commits."""
    global _standby
    _standby = dataclasses.replace(database.primary, directory=database.primary.directory / 'second',
                                   addresses=address, port=port)
    # The chain is there from the start, so that the connections before the first move are tracked.
    _nft('add table ip database; add chain ip database moves { type nat hook prerouting priority 0; }')
    _move_address()
    database.query('ALTER SYSTEM SET synchronous_commit = off')
    database.query("ALTER SYSTEM SET synchronous_standby_names = '*'")
    database.query("ALTER SYSTEM SET wal_keep_size = '256MB'")
    _standby.follow(database.primary)
    database.query('SELECT pg_reload_conf()')


def fail_over():
    """The primary crashes, and returns as a copy of its successor."""
    database.primary.crash()
    _promote()
    _move_address()
    _standby.follow(database.primary)


def switch_over():
    """The old primary answers as a standby before the address moves, so the pools connect to it again."""
    database.primary.stop()
    _promote()
    _standby.follow(database.primary)
    time.sleep(5)
    _move_address()


def take_over_name():
    """The old primary runs on, but confirms no commit without its replica."""
    _promote()
    database.query('ALTER SYSTEM RESET synchronous_standby_names')
    database.query('SELECT pg_reload_conf()')
    database.point_name_at(database.primary.addresses)


def _promote():
    global _standby
    database.primary, _standby = _standby, database.primary
    database.primary.run('pg_ctl', 'promote', '--wait')


def _move_address():
    """As with a change in DNS, a connection stays with the server that it has reached."""
    rule = f'ip daddr {database.ADDRESS} tcp dport {database.PORT} dnat to {database.ADDRESS}:{database.primary.port}'
    _nft(f'flush chain ip database moves; add rule ip database moves {rule}')


def _nft(commands):
    subprocess.run(['nft', commands], check=True)
