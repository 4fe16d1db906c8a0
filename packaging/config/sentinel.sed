# Adapts the sentinel.conf of `holdfast install` to the systemd units.
1,2c\
# Configuration of a Holdfast Sentinel.\
#\
# holdfast-sentinel.service reads /etc/holdfast/sentinel.conf, and holdfast-sentinel@NAME.service\
# reads /etc/holdfast/sentinel-NAME.conf.\
#\
# A Sentinel saves its state in this file: edit it only while the Sentinel is stopped, and do not\
# copy it after the first start. To accept remote connections, change bind and set requirepass.\
bind 127.0.0.1 -::1
/^daemonize /d
/^pidfile /d
/^dir /d
