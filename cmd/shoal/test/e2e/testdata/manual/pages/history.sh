# shellcheck shell=bash

#: before shoal user add analyst
publish devices/sensor-1/temp 21.5

#: interrupt mosquitto_sub
await grep -Fx "$(fenced '/temp 21.5')" "${output:?}"

#: before shoal history replay
as feeder sub -c -i app -t 'devices/#' -E

#: after shoal history replay
says '^21\.5$' as feeder sub -c -i app -t 'devices/#' -C 1 -W 30

#: after shoal history read devices --topic devices/sensor-1/temp
printed 'devices/sensor-1/temp.*21\.5'

#: after shoal history stats
printed 'devices/sensor-1/temp .* 21\.5$'

#: before shoal history read devices --topic 'devices/#'
publish devices/press-7/data '{"temp":71.5,"motor":{"rpm":1203}}'

#: after shoal history read devices --topic 'devices/#'
grep -F '"devices/press-7/data",,71.5,1203' readings.csv

#: after shoal history list
printed 'commands/#'
publish commands/sensor-1/reset now
# shellcheck disable=SC2016 # it is a topic
await says '^now$' shoal sub -u analyst -P "${analyst:?}" -q 1 -t '$history/commands/earliest/commands/#' -C 1 -W 5
