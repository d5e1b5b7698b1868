# shellcheck shell=bash

#: before shoal user add analyst
publish devices/sensor-1/temp 21.5

#: interrupt mosquitto_sub
await grep -Fx "$(fenced '/temp 21.5')" "${output:?}"

#: after shoal history read
printed 'devices/sensor-1/temp.*21\.5'

#: after shoal history stats
printed 'devices/sensor-1/temp .* 21\.5$'

#: after shoal history list
printed 'commands/#'
publish commands/sensor-1/reset now
# shellcheck disable=SC2016 # it is a topic
await says '^now$' shoal sub -u analyst -P "${analyst:?}" -q 1 -t '$history/commands/earliest/commands/#' -C 1 -W 5
