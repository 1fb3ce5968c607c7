"""Reads ten records, prints their offsets and commits them. Argument: the broker's address."""

import sys
import sysconfig

from cursus_consumer import Consumer

if sysconfig.get_config_var("Py_GIL_DISABLED"):
    assert not sys._is_gil_enabled()

with Consumer(brokers=[sys.argv[1]], topic="orders", group_id="billing") as consumer:
    for record in consumer:
        print(record.offset)
        consumer.commit(record)
        if record.offset == 9:
            break
