"""The probe of nacos_witness.py for nacos-sdk-python."""

import asyncio
import importlib
import os
import sys
from typing import Any

nacos = importlib.import_module("v2.nacos")  # only the witness's virtual environment has it
GROUP = "DEFAULT_GROUP"


async def on_config(namespace: str, group: str, data_id: str, text: str) -> None:
    print("config", text, flush=True)


async def on_instances(instances: list[Any]) -> None:
    print("instances", *(one.port for one in instances if one.healthy), flush=True)


async def main(port: int) -> None:
    settings = (nacos.ClientConfigBuilder().server_address(os.environ["NACOS_ADDR"]).username(os.environ["NACOS_USERNAME"])
                .password(os.environ["NACOS_PASSWORD"]).build())
    config = await nacos.NacosConfigService.create_config_service(settings)
    naming = await nacos.NacosNamingService.create_naming_service(settings)
    print("config", await config.get_config(nacos.ConfigParam(data_id="shared", group=GROUP)), flush=True)
    await config.add_listener("shared", GROUP, on_config)
    await config.publish_config(nacos.ConfigParam(data_id=f"from-{port}", group=GROUP, content=f"端口 {port}"))
    await config.remove_config(nacos.ConfigParam(data_id=f"obsolete-{port}", group=GROUP))
    await naming.register_instance(nacos.RegisterInstanceParam(service_name="probes", ip="127.0.0.1", port=port))
    await naming.subscribe(nacos.SubscribeServiceParam(service_name="probes", subscribe_callback=on_instances))
    await asyncio.to_thread(sys.stdin.read)
    await naming.deregister_instance(nacos.DeregisterInstanceParam(service_name="probes", ip="127.0.0.1", port=port))


asyncio.run(main(int(sys.argv[1])))
