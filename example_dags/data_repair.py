"""Repair implausible meter readings, and let a data steward review the repair before it is written."""

from __future__ import annotations

import struct
import zlib
from datetime import date, timedelta
from decimal import Decimal
from typing import Any

from airflow.sdk import dag

from airflow_handoff.decorators import Question, task

Rows = list[dict[str, Any]]
QUERY = "select meter, day, kwh, source\nfrom readings\nwhere day >= date '2027-01-01'\n"


def current_readings() -> Rows:
    """Stand in for the query. Some meters report watt-hours, and some report nothing."""
    rows = []
    for number in range(240):
        kwh = Decimal(900 + number * 37 % 600).scaleb(-2)
        reported = None if number % 53 == 7 else kwh * 1000 if number % 31 == 3 else kwh
        day = date(2027, 1, 1) + timedelta(days=number % 7)
        rows.append({"meter": f"M-{1000 + number}", "day": day, "kwh": reported, "source": "meter"})
    return rows


def repaired(rows: Rows) -> Rows:
    """Convert watt-hours, and drop the readings without a value."""
    return [
        {**row, "kwh": round(row["kwh"] / 1000, 2), "source": "converted"} if row["kwh"] > 1000 else row
        for row in rows
        if row["kwh"] is not None
    ]


def plot(rows: Rows, height: int = 160) -> bytes:
    """Draw one bar per reading as a PNG, with the converted ones in orange. Matplotlib works too."""
    colors = {"meter": b"\x9d\xb4\xd3", "converted": b"\xe0\x8a\x00"}
    lines = (
        b"\0" + b"".join((colors[row["source"]] if row["kwh"] * 10 >= y else b"\xff" * 3) * 3 for row in rows)
        for y in range(height, 0, -1)
    )
    header = struct.pack(">2I5B", 3 * len(rows), height, 8, 2, 0, 0, 0)
    chunks = (b"IHDR" + header, b"IDAT" + zlib.compress(b"".join(lines)), b"IEND")
    packed = (struct.pack(">I", len(one) - 4) + one + struct.pack(">I", zlib.crc32(one)) for one in chunks)
    return b"\x89PNG\r\n\x1a\n" + b"".join(packed)


@dag(schedule=None, description="Review repaired rows beside the current ones.", tags=["handoff", "example"])
def data_repair() -> None:
    @task.approval(row_key="meter", edit=["kwh"], allow_exclude=True)
    def review() -> Question:
        """Write the repaired meter readings?"""
        old = current_readings()
        new = repaired(old)
        return Question(result=new, before=old, attachments={"readings.png": plot(new), "query.sql": QUERY})

    @task
    def replace_readings(rows: Rows) -> int:
        return len(rows)

    @task
    def report(excluded: Rows) -> list[str]:
        return [f"{one['key']}: {one['reason']} ({one['by']})" for one in excluded]

    approved = review()
    replace_readings(approved)
    report(approved["excluded"])


data_repair()
