# shellcheck shell=bash

#: before from-mosquitto
printf 'listener 1883 127.0.0.1\nallow_anonymous true\n' >/etc/mosquitto/mosquitto.conf

#: interrupt shoal serve
await mosquitto_pub -q 1 -t a -m 1

#: before vmq.acl
echo 'topic read news' >vmq.acl

#: before openssl pkcs12
openssl req -x509 -newkey ed25519 -nodes -subj /CN=hivemq -keyout old.key -out old.crt
openssl pkcs12 -export -in old.crt -inkey old.key -passout pass:secret -out hivemq.p12

#: type -nokeys
echo secret

#: type -nocerts
echo secret

#: after shoal rule add --user bridge
install -m 644 shoal-cluster/ca.crt /etc/mosquitto/shoal-ca.crt
start_mosquitto "allow_anonymous true"$'\n'"$(fenced 'connection shoal' | sed "s/SECRET/${secret:?}/")"
mosquitto_pub -h old.example.com -q 1 -r -t 'line 7/state' -m on
await says 'line 7/state' shoal retained list
publish orders/1 go -r
await says go mosquitto_sub -h old.example.com -t orders/1 -C 1 -W 1

#: before shoal session delete
says bridge shoal session list
pkill -f '^mosquitto -c /tmp/mosquitto.conf'
await fails listens old.example.com 1883

#: after shoal user remove
counts 0 bridge shoal session list
start_mosquitto 'allow_anonymous true'

#: before -i plc-7
echo PASSWORD | shoal user add plc-7 --stdin
shoal rule add --user plc-7 allow subscribe 'line/7/#'

#: after wc -l
printed '^1000$'
