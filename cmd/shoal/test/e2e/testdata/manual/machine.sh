#!/bin/bash
# machine.sh ADDRESS makes a machine. It sees the programs of the real one, and what it writes stays in memory.
set -euo pipefail
m=machines/$1
mkdir "$m" "$m"/{changes,work,root}
mount -t overlay -o "lowerdir=machines/common:/,upperdir=$m/changes,workdir=$m/work" overlay "$m/root"
chroot "$m/root" rm -rf /etc/shoal /etc/shoal-watch /var/lib/shoal /var/lib/shoal-watch /usr/bin/shoal
chroot "$m/root" sed -i '/^shoal/d' /etc/passwd /etc/group
mount -t tmpfs -o mode=700 tmpfs "$m/root/root"
mount -t tmpfs tmpfs "$m/root/run"
mount -t tmpfs tmpfs "$m/root/tmp"
mount -t proc proc "$m/root/proc"
mount --rbind /dev "$m/root/dev"
mount -t tmpfs tmpfs "$m/root/dev/shm"
mount --bind . "$m/root/manual"
for program in opt/*; do
	touch "$m/root/$program"
	mount --bind -o ro "$program" "$m/root/$program"
done

touch "$m/net" "$m/uts"
unshare --net="$m/net" --uts="$m/uts" hostname "host-${1//./-}"
ip link add name "to-$1" up master switch type veth peer name eth0 netns "$PWD/$m/net"
nsenter --net="$m/net" ip -batch - <<END
link set lo up
link set eth0 up
address add $1/8 dev eth0
END
