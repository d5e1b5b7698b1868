# shellcheck shell=bash

#: before from-mosquitto
printf 'listener 1883 127.0.0.1\nallow_anonymous true\n' >/etc/mosquitto/mosquitto.conf

#: interrupt shoal serve
await mosquitto_pub -q 1 -t a -m 1

#: after shoal rule add --user bridge
install -m 644 shoal-cluster/ca.crt /etc/mosquitto/shoal-ca.crt
start_mosquitto $'allow_anonymous true\npid_file /tmp/mosquitto.pid\n'"$(fenced 'connection shoal' | sed "s/SECRET/${bridge:?}/")"
mosquitto_pub -h old.example.com -q 1 -r -t 'line 7/state' -m on
await says 'line 7/state' shoal retained list
publish orders/1 go -r
await says go mosquitto_sub -h old.example.com -t orders/1 -C 1 -W 1

#: before shoal session delete
says bridge shoal session list
kill "$(cat /tmp/mosquitto.pid)"
await fails listens old.example.com 1883

#: after shoal user remove
counts 0 bridge shoal session list

#: before -i app
echo PASSWORD | shoal user add app --stdin
shoal rule add --user app allow subscribe 'line/#'
