#!/bin/bash
# Holds the namespaces of a site until its input is closed, and then deletes what the site leaves behind.
# Usage: site.sh DIRECTORY BASE_IMAGE
set -eu
directory=$1 base=$2
cd "$directory"

if [ $$ != 1 ]; then
  cgroup=$(findmnt -fn -t cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/${directory##*/}
  trap 'rm -rf "$directory"; find "$cgroup" -depth -type d -delete' EXIT
  mkdir "$cgroup"
  (
    echo 0 >"$cgroup/cgroup.procs"
    echo "$BASHPID"
    exec unshare --net --mount --pid --cgroup --mount-proc --kill-child bash "$0" "$@"
  )
  exit
fi

# This is process 1 of the site. When it exits, the kernel kills all others.
umask 022
chmod 755 .
ln -s "$base" base
mkdir etc etc-work
mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=etc-work overlay /etc
mount -t tmpfs -o mode=755 tmpfs /run
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
[ ! -f /usr/bin/node ] || mount --bind /dev/null /usr/bin/node
rm -f /etc/hosts /etc/resolv.conf /etc/machine-id
echo "127.0.0.1 localhost $HOSTNAME" >/etc/hosts
: >/etc/resolv.conf
systemd-id128 new >/etc/machine-id

ip link set lo up
ip link add eth0 address 02:00:0a:00:00:64 up type bridge
ip address add 10.0.0.100/24 dev eth0

# The office reaches only the jump host. Its other packets go to a router that does not exist.
ip netns add office
ip link add office up master eth0 type veth peer name eth0 netns office
ip -n office -batch - <<END
link set eth0 up
address add 10.0.0.101/32 dev eth0
route add 10.0.0.50 dev eth0
neighbour add 10.0.0.254 lladdr 02:00:0a:00:00:fe dev eth0
route add default via 10.0.0.254 dev eth0 onlink
END

useradd --no-log-init --home-dir "$directory/home" --shell /bin/bash site-operator
mkdir -p home/.ssh
ssh-keygen -q -t ed25519 -N '' -f home/.ssh/id_ed25519
# All machines have the host key of the image.
echo "* $(cat base/etc/ssh/ssh_host_ed25519_key.pub)" >home/.ssh/known_hosts
# The default key exchange takes much more CPU time.
printf '%s\n' 'User admin' 'BatchMode yes' 'KexAlgorithms curve25519-sha256' >home/.ssh/config
chown -R site-operator: home

echo started
read -r _ || true
