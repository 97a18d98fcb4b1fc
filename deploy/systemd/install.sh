#!/bin/sh
# Installs and starts the node whose folder kvorum init has written. See docs/operations/setup.md.
# Running it again updates the certificates, the addresses and the unit, and keeps everything else.
set -eu
umask 022
# On some systems, sudo removes this directory.
PATH=/usr/local/bin:$PATH
folder=$(dirname "$0")
# Set by kvorum init, unless backups go to S3.
backups=

fail() {
  echo "install.sh: $1" >&2
  exit 1
}

# Checks the settings in the directory $1 as the user $2, unless they depend on variables that systemd loads.
check() {
  if grep -qs '^ *KVORUM_' "$1/kvorum.env" /etc/kvorum/kvorum.env; then return; fi
  file=$(realpath "$1")/kvorum.conf
  (cd / && runuser -u "$2" -- env -i PATH="$PATH" kvorum serve "$file" --check) ||
    fail "the node would not start with the files in $1; correct them, and run this script again"
}

new_cluster=false
archive=
for argument; do
  if [ "$argument" = --new-cluster ]; then
    new_cluster=true
  elif [ -z "$archive" ] && [ -f "$argument" ]; then
    archive=$argument
  else
    fail "unexpected argument $argument; pass only --new-cluster and the path of one existing archive"
  fi
done

[ "$(id -u)" = 0 ] || fail 'run this script as root'
[ -f "$folder/node.conf" ] || fail "$folder/node.conf is missing; run the script in a folder from kvorum init"
command -v systemctl >/dev/null || fail 'this machine has no systemd; see docs/operations/setup.md'
if [ -e /etc/kvorum/kvorum.conf ] || [ -e /etc/kvorum/kvorum.env ]; then
  [ "$(head -n 1 /etc/kvorum/node.conf 2>/dev/null)" = "$(head -n 1 "$folder/node.conf")" ] ||
    fail '/etc/kvorum belongs to another node; use its folder, or stop it and move /etc/kvorum and /var/lib/kvorum away'
fi

if command -v kvorum >/dev/null; then
  [ -z "$archive" ] || echo "kvorum $(kvorum --version) is already installed, so $archive is not used."
else
  [ -n "$archive" ] || fail 'kvorum is not installed; pass the path of its archive'
  mkdir -p /opt/kvorum /usr/local/bin
  tar -xzf "$archive" -C /opt/kvorum --strip-components 1 --no-same-owner
  /opt/kvorum/bin/kvorum --version >/dev/null || fail "$archive does not run here; use the one for $(uname -sm)"
  ln -sf /opt/kvorum/bin/kvorum /usr/local/bin/kvorum
fi

# Damaged files must not replace those of a working node.
check "$folder" root >/dev/null

if getent group kvorum >/dev/null; then group=--gid=kvorum; else group=--user-group; fi
id kvorum >/dev/null 2>&1 || useradd --system "$group" --shell /usr/sbin/nologin kvorum
install -d -o kvorum -g kvorum -m 700 /var/lib/kvorum

# Only the first installation marks the location. Later, a missing marker must raise an alarm.
if [ -n "$backups" ] && [ ! -e /etc/kvorum/kvorum.conf ]; then
  [ -d "$backups" ] || install -d -o kvorum -g kvorum -m 700 "$backups" ||
    fail "create $backups for the user kvorum (id $(id -u kvorum)), and run this script again"
  runuser -u kvorum -- touch "$backups/kvorum-backups" ||
    fail "the user kvorum (id $(id -u kvorum)) can't write to $backups; change its owner, and run this script again"
fi

install -d -g kvorum -m 750 /etc/kvorum
for file in node.conf ca.crt node.key node.crt; do
  install -g kvorum -m 640 "$folder/$file" /etc/kvorum/
done
for file in password cluster-secret kvorum.conf kvorum.env; do
  [ -e "$folder/$file" ] || continue
  [ -e "/etc/kvorum/$file" ] || install -g kvorum -m 640 "$folder/$file" /etc/kvorum/
  cmp -s "$folder/$file" "/etc/kvorum/$file" || echo "/etc/kvorum/$file is kept, but differs from $folder/$file."
done
check /etc/kvorum kvorum
install -m 644 "$folder/kvorum.service" /etc/systemd/system/
systemctl daemon-reload
systemctl enable kvorum

# Without --no-block, systemctl would wait for the other machines.
if $new_cluster && [ ! -e /var/lib/kvorum/identity ]; then
  runuser -u kvorum -- touch /var/lib/kvorum/new-cluster
  systemctl restart --no-block kvorum
else
  systemctl start --no-block kvorum
fi
echo "The node is installed; systemctl status kvorum shows its state. Delete $folder here, because it holds secrets."
