"""The [mqtt] table."""

import pytest

from wsaios.config.sections.mqtt import mqtt_config
from wsaios.kernel.errors import InvalidInput


def test_by_default_messages_only_submit_and_the_port_follows_from_the_scheme():
    config = mqtt_config("mqtt", {"broker": "mqtts://127.0.0.1"})
    assert (config.role, config.secure, config.host_and_port) == ("submitter", True, ("127.0.0.1", 8883))


@pytest.mark.parametrize(
    "key, value",
    [
        ("broker", "mqtt://me:hunter2@127.0.0.1"),
        ("broker", "http://127.0.0.1"),
        ("broker", "mqtt://127.0.0.1:port"),
        ("prefix", "a/#"),
        ("prefix", "$SYS"),
        ("prefix", "a/"),
        ("tenant", "a:b"),
        ("role", "viewer"),
        ("username_env", "hunter2!"),
        ("password_env", "WITHOUT_A_USER"),
        ("ca_file", "without-tls.pem"),
        ("in_flight", 0),
    ],
)
def test_a_wrong_value_is_named_by_its_key_and_no_password_is_repeated(key, value):
    with pytest.raises(InvalidInput) as raised:
        mqtt_config("mqtt", {"broker": "mqtt://127.0.0.1", key: value})
    assert raised.value.field == f"mqtt.{key}"
    assert "hunter2" not in str(raised.value)
