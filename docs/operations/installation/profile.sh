# The runbooks use these variables.
if [ "$(id -u)" = 0 ]; then
    export ADDRESS0=${ADDRESS0} ADDRESS1=${ADDRESS1} ADDRESS2=${ADDRESS2}
    export ID=${ID} ADDRESS=${ADDRESS}
    export FILES="${FILES}"
    export ODRADEK_BOOTSTRAP_SERVERS=${ADDRESS0}:9093,${ADDRESS1}:9093,${ADDRESS2}:9093
    export ODRADEK_COMMAND_CONFIG=/etc/odradek/admin.properties
fi
