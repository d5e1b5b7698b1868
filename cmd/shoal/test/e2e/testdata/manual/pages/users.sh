# shellcheck shell=bash

#: before shoal user import
fenced user,description >devices.csv

#: after shoal user export
for file in users.json devices.secrets.csv; do grep sensor-10 $file; done

#: before shoal pub --cert
for host in 10.0.0.{1,2,3}; do scp shoal-cluster/users-ca.crt "root@$host:/etc/shoal/"; done
configure "$(fenced tls-client-ca)"

#: before rm -f sensor-3.crt
cp sensor-3.crt sensor-3.key /tmp

#: after --certificate sensor-3.crt
says '0x8[67]' shoal pub --cert /tmp/sensor-3.crt --key /tmp/sensor-3.key -q 1 -t devices/sensor-3/temp -m stolen
shoal pub --cert sensor-3.crt --key sensor-3.key -q 1 -t devices/sensor-3/temp -m 21.5
