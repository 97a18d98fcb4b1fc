#!/bin/sh
# Stands in for systemd: runs the command of the installed unit as its user, without capabilities.
set -eu
setting() { sed -n "s/^$1=//p" /etc/systemd/system/kvorum.service; }
signal() { [ -e /run/kvorum.pid ] && kill "-$1" "$(cat /run/kvorum.pid)" 2>/dev/null; }
stop() {
  signal "$1" || true
  while signal 0; do sleep 0.05; done
}
start() {
  if signal 0; then return; fi
  cd /
  # Shortens the test's waits for backups.
  export KVORUM_BACKUP_LOG_EVERY=1s
  umask "$(setting UMask)"
  setsid setpriv --reuid "$(setting User)" --regid "$(setting User)" --clear-groups --no-new-privs \
    env $(setting Environment) $(setting ExecStart) >>/var/log/kvorum.log 2>&1 &
  echo $! >/run/kvorum.pid
}

case $1 in
  daemon-reload | enable) ;;
  start) start ;;
  stop) stop TERM ;;
  kill) stop KILL ;;
  restart) stop TERM && start ;;
  *) exit 1 ;;
esac
