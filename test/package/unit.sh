#!/bin/sh
# unit.sh: what an administrator does with the unit of the Debian package, under a systemd that test/support/deb.sh has booted.
set -eux
show() { systemctl show --value -p "$1" remora@node; }
answers() { remora status --allow-user remora --cookie-file /etc/remora/cookie calc@127.0.0.1; }
trap 'journalctl --no-pager -u remora@node' EXIT

mkdir -p /run/systemd/system/remora@.service.d
printf '[Service]\nWatchdogSec=6\n' >/run/systemd/system/remora@.service.d/sooner.conf
systemctl daemon-reload
systemctl start remora@node # returns when the node says that it is ready
answers
remora drain --allow-user remora --cookie-file /etc/remora/cookie calc@127.0.0.1
systemctl reload remora@node

# The watchdog is fed, and ends a node that hangs.
fed=$(show WatchdogTimestampMonotonic)
while [ "$(show WatchdogTimestampMonotonic)" = "$fed" ]; do sleep 0.2; done
[ "$(show NRestarts)" = 0 ]
kill -STOP "$(show MainPID)"
until [ "$(show NRestarts) $(show ActiveState)" = "1 active" ]; do sleep 0.2; done
answers

systemctl stop remora@node
[ "$(show Result)" = success ]
