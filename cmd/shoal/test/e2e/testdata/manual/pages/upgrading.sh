# shellcheck shell=bash

#: start
hosts 10.0.0.{1,2,3}
install -m 644 /opt/shoal shoal-v1.2.3-linux-amd64
install /opt/released /usr/local/bin/shoal
each_node install /opt/released /usr/local/bin/shoal
set_up
client app
as app sub -i app -c -t 'devices/#' -E
publish devices/a/temp before-the-upgrade

#: after new release for each node
says before-the-upgrade as app sub -i app -c -t 'devices/#' -C 1
# shellcheck disable=SC2016 # for the node's shell
each_node 'cmp /opt/shoal /proc/$(cat /run/shoal.pid)/exe'

#: before scp shoal-old
# The way back after the point of no return leads to an old cluster. That one is upgraded up to this point, and a node fails.
lose 10.0.0.{1,2,3}
each_node install /opt/released /usr/local/bin/shoal
set_up
./shoal-old restore before-upgrade.backup
upgrade 10.0.0.1
upgrade 10.0.0.2
await shoal cluster can-lose 10.0.0.1
ssh root@10.0.0.1 systemctl kill shoal
await says ' down ' shoal cluster members
await shoal cluster can-lose 10.0.0.1

#: after install shoal-old
# shellcheck disable=SC2016 # for the node's shell
ssh root@10.0.0.1 'cmp /opt/released /proc/$(cat /run/shoal.pid)/exe'
SHOAL_BROKER=mqtts://10.0.0.1:8883 says before-the-upgrade as app sub -i app -c -t 'devices/#' -C 1
