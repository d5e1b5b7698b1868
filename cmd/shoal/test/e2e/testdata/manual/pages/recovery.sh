# shellcheck shell=bash

#: before systemctl stop
# Two nodes lose their disks, and get empty ones.
client app
as app sub -i app -c -t 'devices/#' -E
publish devices/sensor-1/temp 21.5
await shoal cluster can-lose 10.0.0.2
sleep 2 # for the third replica, which the acknowledgement does not wait for
for host in 10.0.0.{2,3}; do ssh "root@$host" 'systemctl kill shoal && rm -r /var/lib/shoal && mkdir /var/lib/shoal'; done

#: after until shoal health
says 21.5 as app sub -i app -c -t 'devices/#' -C 1
