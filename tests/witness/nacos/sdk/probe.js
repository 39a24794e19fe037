// The probe of nacos_witness.py for the npm package nacos.
'use strict';
const { NacosConfigClient, NacosNamingClient } = require('nacos');

async function main(port) {
  const servers = process.env.NACOS_ADDR.split(',');
  const login = { username: process.env.NACOS_USERNAME, password: process.env.NACOS_PASSWORD };
  const logger = new console.Console(process.stderr);
  const config = new NacosConfigClient({ serverAddr: servers, ...login });
  const naming = new NacosNamingClient({ serverList: servers, logger, ...login });
  config.on('error', logger.error);
  await naming.ready();
  config.subscribe({ dataId: 'shared', group: 'DEFAULT_GROUP' }, (text) => console.log(`config ${text}`));
  await config.publishSingle(`from-${port}`, 'DEFAULT_GROUP', `端口 ${port}`);
  await config.remove(`obsolete-${port}`, 'DEFAULT_GROUP');
  await naming.registerInstance('probes', { ip: '127.0.0.1', port });
  naming.subscribe('probes', (instances) => {
    console.log(['instances', ...instances.filter((one) => one.healthy).map((one) => one.port)].join(' '));
  });
  await new Promise((resolve) => process.stdin.on('end', resolve).resume());
  await naming.deregisterInstance('probes', { ip: '127.0.0.1', port });
  process.exit(0);
}

main(Number(process.argv[2]));
