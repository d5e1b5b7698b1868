# shellcheck shell=bash

#: before shoal connector add
start_mosquitto 'allow_anonymous true'
fenced 'name: cloud' | sed 's|mqtts://.*|mqtt://old.example.com:1883|' >cloud.yaml
echo secret >cloud.password

#: before shoal connector show
publish devices/sensor-1/temp 21.5 -r
await says 21.5 mosquitto_sub -h old.example.com -t site-7/devices/sensor-1/temp -C 1 -W 1
mosquitto_pub -h old.example.com -q 1 -r -t site-7/commands/sensor-1/interval -m 10
await says '^commands/sensor-1/interval' shoal retained list

#: after shoal connector show
printed running
