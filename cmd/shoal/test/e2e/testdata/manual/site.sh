#!/bin/bash
# The first process in the namespaces of a page. It makes the network and the operator's machine, and runs the steps there.
set -euo pipefail
[ $$ = 1 ] || { echo "only TestManual may run this" >&2; exit 1; }
umask 022
mount -t proc proc /proc
ip link add name switch up type bridge
mkdir machines
mount -t tmpfs -o size=20g,mode=755 tmpfs machines

# What each machine has on top of the files of the real one.
common=machines/common
mkdir -p $common/{etc,manual,opt,usr/local/bin}
install bin/* opt/shoal $common/usr/local/bin/
cp -rL deploy install.md $common/opt/
echo 'nameserver 127.0.0.1' >$common/etc/resolv.conf
cat >$common/etc/hosts <<END
127.0.0.1 localhost
10.0.0.1 mqtt.example.org
10.0.0.100 example.org chat.example.org db.example.org kafka old.example.com
END

bash machine.sh 10.0.0.200
nsenter --net=machines/10.0.0.200/net ip address add 10.0.0.100/8 dev eth0
bash bin/ssh root@10.0.0.200 'cp -r /opt/deploy . && bash /manual/steps.sh'
