"""Translates the texts of the headline table for README.zh-CN.md."""

import sys

TEXTS = {
    "Measurement": "指标",
    "Conditions": "条件",
    "Compared with": "对比",
    "Ratio": "比值",
    "Goal": "目标",
    "met": "达成",
    "missed": "未达成",
    "Bar charts of the figures in the table below": "下表数据的条形图",
    "`make bench` measured commit `{commit}` on {date}. The machine had {cores} cores ({cpu}), {memory} GiB of memory, "
    "Linux {kernel}, and a load average of {load} at the start.":
        "以上数据由 `make bench` 于 {date} 在提交 `{commit}` 上测得。测试机器：{cores} 核（{cpu}），{memory} GiB 内存，"
        "Linux {kernel}，开始时的平均负载为 {load}。",
    "**This run is incomplete: {scripts} failed.**": "**本次测试不完整：{scripts} 运行失败。**",
}
PRODUCTS = {"Flotilla", "etcd", "ZooKeeper", "libraft", "nginx", "HAProxy", "nats-server"}


def translate(text: str) -> str:
    """Returns the Chinese text. A text without a translation stays English, and causes a warning."""
    if text not in TEXTS and text not in PRODUCTS:
        print(f'bench/headline_chinese.py has no translation of "{text}"', file=sys.stderr)
    return TEXTS.get(text, text)
