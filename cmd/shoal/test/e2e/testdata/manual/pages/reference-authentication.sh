# shellcheck shell=bash

#: type add ann
printf 'secret\nsecret\n'

#: before cp -r deploy/fail2ban
mkdir -p /etc/fail2ban

#: type --hash scram
printf 'secret\nsecret\n'

#: before shoal rule add
for host in 10.0.0.{1,2,3}; do scp passwords "root@$host:/etc/shoal/"; done
each_node chown shoal: /etc/shoal/passwords
configure "$(fenced '- scram:')"
