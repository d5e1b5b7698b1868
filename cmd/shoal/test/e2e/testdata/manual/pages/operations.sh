# shellcheck shell=bash

#: before can-lose --restart
await shoal cluster can-lose 10.0.0.2

#: before shoal config check
for file in shoal-cluster/*/shoal.yaml; do echo 'queue-overflow: reject' >>"$file"; done

#: after says if the nodes disagree
await counts 3 'applied these changed keys.*queue-overflow' cat /manual/*.journal

#: before shoal client list
client app
as app sub -i app -c -t 'devices/#' -E
publish devices/sensor-1/state online -r
client sensor-1
as sensor-1 sub -i sensor-1 -c -t 'devices/#' &>/tmp/sensor &
await says online cat /tmp/sensor

#: after shoal client list
printed '^sensor-1 .* 10\.[0-9.]+:[0-9]+'

#: refused --oldest
printed 'would delete 1 message'

#: before only counts them
publish devices/sensor-1/state again -r

#: refused only counts them
printed '^retained messages +1$'

#: after --force --wait
printed 'All running nodes have wiped'
publish devices/sensor-2/state online
