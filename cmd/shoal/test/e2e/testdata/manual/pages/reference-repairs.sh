# shellcheck shell=bash

#: before shoal queue skip
client app
as app sub -i app -c -t 'devices/#' -E
publish devices/sensor-1/temp 21.5

#: before systemctl disable
await shoal cluster can-lose 10.0.0.1

#: before shoal init --move
for n in 1 2 3; do
	ssh root@10.0.0.$n ip -batch - <<<"address flush dev eth0"$'\n'"address add 10.9.0.$n/8 dev eth0"
	mv /proc/1/cwd/machines/10.{0,9}.0.$n
done

#: after until shoal health
says devices/sensor-1/temp shoal queue show app
