# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures kemari-mced's CPU time and memory during a storm of events."""

RATE, SECONDS = 10000, 10
EVENTS = [
    *(f"mce:mce_record cpu={cpu} bank=1 cpuvendor=0 mcgcap=0x1000c14 "
      "status=0x9000004000000151" for cpu in range(4)),
    *(f"ras:mc_event error_type=0 error_count=1 mc_index=0 top_layer={dimm} "
      f"label=DIMM_{dimm} address=0x{dimm}000" for dimm in (4, 5, 6)),
    *(f"ras:aer_event dev_name=0000:0{bus}:00.0 status=1 severity=2"
      for bus in (7, 8)),
    "block:block_rq_error dev=0x800000 error=-5 rwbs=W",
]


def test_event_storm_is_cheap(make_pages, replay, record_property):
    repeat = f"x{RATE * SECONDS // len(EVENTS)}/{len(EVENTS) / RATE:.6f}"
    records = "".join(f"{100 + index / RATE:.6f} {repeat} {event}\n"
                      for index, event in enumerate(EVENTS))
    _, summary = replay(make_pages(records, cpus=2), "--pace")
    cpu_percent = 100 * summary["cpu-us"] / summary["elapsed-us"]
    record_property("cpu_percent", round(cpu_percent, 2))
    record_property("peak_rss_kib", summary["peak-rss-kib"])
    assert summary["records"] == RATE * SECONDS
    assert summary["lost"] == summary["broken"] == summary["foreign"] == 0
    assert cpu_percent < 2
    assert summary["peak-rss-kib"] < 10240
