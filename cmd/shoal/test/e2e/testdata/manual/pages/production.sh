# shellcheck shell=bash

#: before shoal rule add --group devices
# Without the page's rule, the topic is denied.
shoal user add sensor-0 --group devices
says '^no: ' shoal rule check sensor-0 publish plant/line-1/sensor-0/temp

#: after shoal rule check
says '^no: ' shoal rule check sensor-8 publish plant/line-1/sensor-0/temp

#: after shoal readings
printed 'sensor-8/temp +- +21.5'
shoal user add app --group applications >/tmp/app.secret
says 21.5 as app sub -t "\$history/plant/earliest/#" -C 1

#: before shoal connector edit
# The tutorial's connector.
start_postgres
shoal connector add archive --topic 'devices/#' --postgres postgres://shoal:secret@db.example.org/plant
publish devices/sensor-1/temp ERR
publish devices/sensor-1/temp 22.4
await says 22.4 sql 'SELECT payload_text FROM archive'

#: after psql
# Grafana replaces its macro by a condition on the time.
query=$(fenced timeFilter | sed 's/[$]__timeFilter(time)/time <= now()/')
for row in 'sensor-1/temp\|22.4' 'plant/line-1/sensor-8/temp\|21.9'; do
	await says "$row" psql postgres://grafana:choose-one@db.example.org/plant -Atc "$query"
done

#: after -p 1883
says 'plc-1/temp +48' shoal history read devices
says '^no: ' shoal rule check plc-1 connect --address 10.1.0.7

#: before shoal health
await shoal health
