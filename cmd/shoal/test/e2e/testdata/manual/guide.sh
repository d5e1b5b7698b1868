# shellcheck shell=bash
# The hooks of TestManual/guide, in the order of the pages. They do only what a page says in words, or what a device or
# another product does. They add nothing to the cluster, so each page finds just what the pages before it have left.

#: start
start_postgres
new_cluster

#: after GRANT SELECT ON archive
await says 'plant/line-1/sensor-8/temp' sql 'SELECT topic FROM archive'

#: before shoal health
await shoal health

#: after openssl req
company_signs

#: before shoal user import
fenced user,description >devices.csv

#: before shoal pub --cert
for host in 10.0.0.{1,2,3}; do scp shoal-cluster/users-ca.crt "root@$host:/etc/shoal/"; done
fenced '"result"' >/tmp/answer
start_webhook 10.0.0.{1,2,3}
# One restart serves for users.md, authentication.md and monitoring.md.
configure "$(echo 'client-status: true' && fenced tls-client-ca && fenced '- http:' | grep -- '- http:')"

#: refused shoal rule check sensor-1 publish

#: interrupt devices/#' -v
await printed '/temp 21.5'

#: interrupt devices/+/data
shoal pub -u sensor-7 -P "${secret7:?}" -q 1 -r -t devices/sensor-7/data -m 7
await printed sensor-7/data

#: refused # exits with 3

#: before >postgres.url
fenced 'name: samples' >samples.yaml
fenced 'name: metrics' >metrics.yaml
fenced 'name: temps' >temps.yaml

#: refused shoal readings 'spBv1.0/#'
printed 'no topic matches' # there is no edge node

#: interrupt shoal dev
await printed http://

#: after # says OK
printed ^OK:

#: refused # says PROBLEM

#: refused # says worst 95
printed 'worst 95'

#: refused --only-problems

#: interrupt mosquitto_sub
await printed 'devices/sensor-1/temp 21.5'

#: before api=
start_sensor

#: before shoal connector add plant
/opt/e2e manual-kafka 10.0.0.100:9092 plant &
await listens kafka 9092

#: refused shoal connector skip
printed 'no message blocks'

#: before shoal connector add cloud
start_mosquitto 'allow_anonymous true'
fenced 'name: cloud' | sed 's|mqtts://.*|mqtt://old.example.com:1883|' >cloud.yaml
echo secret >cloud.password

#: interrupt $share/workers/devices/#
await printed 21.5

#: before shoal session limit
await fails says '^worker ' shoal client list

#: before shoal queue show
shoal pub -u sensor-1 -P "${secret:?}" -q 1 -t devices/sensor-1/count -m 1

#: refused # only counts them, and exits with 2

#: after # --since and --until limit it to a time
shoal pub -u sensor-1 -P "${secret:?}" -q 1 -t devices/sensor-1/count -m 1

#: refused shoal queue skip

#: before shoal client forget
kill "$(cat /tmp/sensor.pid)"
await says '^sensor-1 ' shoal client list --offline

#: interrupt -t '$SYS/clients
start_sensor
await printed online

#: interrupt -t '$SYS/broker/#'
await printed SYS/broker/version

#: before can-lose --restart 10.0.0.2
await shoal cluster can-lose 10.0.0.2

#: before # the plan
for file in common staging; do fenced "# $file.yaml" >$file.yaml; done

#: refused # the plan

#: refused # fails, and names the change
printed 'change user test-press'

#: refused # the same for the oldest message

#: interrupt shoal trace
shoal ban remove --client sensor-1
for host in 10.0.0.{1,2,3}; do # the end of a ban reaches each node within a second
	SHOAL_BROKER=mqtts://$host:8883 await shoal pub -u sensor-1 -P "${secret:?}" -i sensor-1 -q 1 -t devices/sensor-1/count -m 1
done
start_sensor
await printed 'publish .* devices/sensor-1/temp'

#: after shoal explain --connector archive
# The shell still has the secrets of the tutorial.
shoal pub -u sensor-1 -P "${secret:?}" -q 1 -t devices/sensor-1/temp -m 21.5
shoal sub -u app -P "${app:?}" -t 'devices/#' -E
