/* Chinese patterns for what a node reports about an instance. See lib/server_text.js. */

export const status = {
  /* Probes and health checks */
  'verify_route: {0:probe}': '上线验证（verify_route）：{0}',
  'ready: {0:probe}': '就绪探针：{0}',
  'live: {0:probe}': '存活探针：{0}',
  'one of its processes was stopped by a signal': '其中一个进程被信号暂停',
  'the port is open, but the process does not read what clients send': '端口已打开，但进程没有读取客户端发送的数据',
  'The instance is in maintenance mode: {0:text}': '实例处于维护模式：{0}',
  'The node is in maintenance mode: {0:text}': '节点处于维护模式：{0}',
  'The instance is flapping. {0:text}': '实例状态反复变化。{0}',
  'The instance reports status {0:text}': '实例上报的状态为 {0}',
  'Check "{0:text}" is in warning state, which affects only the gateway and ?passing{1:text}': '检查“{0}”处于警告状态，只影响网关和 ?passing 查询{1}',
  'Check "Node heartbeat" is failing: TTL expired': '节点心跳超时',
  'Check "{0:text}" is failing: {1:text}': '检查“{0}”未通过：{1}',
  'Check "{0:text}" is not passing': '检查“{0}”未通过',
  'The node is unreachable and no check confirms that the instance is healthy; the gateway still tries the instance':
    '节点不可达，且没有检查能确认实例健康；网关仍会尝试该实例',
  'not in discovery lists, where it would get more than its share of calls': '未加入服务发现列表，以免承接超出灰度比例的调用',
  /* Waiting */
  'waiting for its sidecars': '正在等待 Sidecar',
  'waiting before the first request to its page': '首次请求页面前正在等待',
  'nftables is not installed': '未安装 nftables',
  'the node does not isolate processes; flotilla node doctor says why': '该节点没有隔离进程；flotilla node doctor 会说明原因',
  'the process does not run as its service\'s own user': '该进程没有以其服务专属的用户运行',
  'the node\'s address is not an IPv4 address': '该节点的地址不是 IPv4 地址',
  'waiting for a free port from {0} to {1} (--fleet-ports)': '正在等待 {0} 到 {1} 之间的空闲端口（--fleet-ports）',
  'waiting for volume {0}: {1:status}': '正在等待数据卷 {0}：{1}',
  'the service is exclusive, and is waiting for a quorum to confirm its lease': '该服务为独占服务，正在等待多数节点确认其租约',
  /* Resources */
  'evicted: the instance uses {0} MiB of disk space, and limit.disk is {1} MiB. Its volumes are kept. Write less, or raise the limit':
    '已驱逐：实例占用了 {0} MiB 磁盘空间，而 limit.disk 为 {1} MiB。数据卷会保留。请减少写入，或调高上限',
  'evicted: the node\'s disk has only {0} {1:term} free, and the instance uses {2}, of which {3} are in volumes and are kept. Free disk space, or write less':
    '已驱逐：节点磁盘仅剩 {0} {1}，该实例占用 {2}，其中 {3} 在数据卷中，会保留。请释放磁盘空间，或减少写入',
  'killed: the services of this node have used up their {0} MiB of memory, and this instance uses {1} MiB without a limit. Use less memory, or set limit.memory to reserve it':
    '已终止：本节点的服务已用尽 {0} MiB 内存，该实例未设上限且占用 {1} MiB。请减少内存占用，或设置 limit.memory 预留内存',
  'the node cannot run a service without a network: start its server as root': '该节点无法运行没有网络的服务：请以 root 身份启动其服务端',
  'the node cannot make its files read-only for the service, which requires Linux 5.12 and mount namespaces':
    '该节点无法将其文件对该服务设为只读，这需要 Linux 5.12 和挂载命名空间',
  'the node cannot create a network namespace: {0:reason}': '该节点无法创建网络命名空间：{0}',
  'not enough disk space: {0} MiB are needed, and the node can spare {1} MiB': '磁盘空间不足：需要 {0} MiB，该节点只能提供 {1} MiB',
  'limit.files is {0}, but this node\'s hard limit of open files is {1}: lower limit.files, or raise the server\'s limit (LimitNOFILE= or ulimit -Hn) and restart the server':
    'limit.files 为 {0}，但本节点打开文件数的硬上限为 {1}：请调低 limit.files，或调高服务器的上限（LimitNOFILE= 或 ulimit -Hn）后重启服务器',
  '{0:text} runs as the node\'s user, so its UDP datagrams to the ports 1 to 53 and 65535 are not encrypted: remove "user"': '{0} 以节点的用户身份运行，它发往 1 至 53 及 65535 端口的 UDP 数据报不会加密：请删除“user”',
  '{0:text} runs as root, so its direct connections to ports outside --fleet-ports are not encrypted: remove "user"': '{0} 以 root 身份运行，它直连 --fleet-ports 之外端口的流量不会加密：请删除“user”',
  'the firewall closes an undeclared port of {0:text} only about a second after it opens: remove "user"': '{0} 未声明的端口在打开约一秒后才会被防火墙关闭：请删除“user”',
  'cannot set the cgroup limits: {0:text}': '无法设置 cgroup 限制：{0}',
  /* Starting */
  'deployments are disabled on this node (--fleet off)': '本节点已禁用部署（--fleet off）',
  'deployments are disabled (--fleet off)': '已禁用部署（--fleet off）',
  'this node cannot read the instance\'s release': '本节点无法读取该实例的版本',
  'its shim process or its machine was lost, so it is not run again': '其 shim 进程或所在机器已失联，不会再次运行',
  'the password exceeds the limit of {0} bytes': '密码超过 {0} 字节的上限',
  'too many versions are in use': '正在使用的版本过多',
  'the machine is shutting down': '机器正在关机',
  'the variables and secret files exceed the limit of {0} bytes: remove some from "env" or "files"': '变量和机密文件超过 {0} 字节的上限：请精简 env 或 files',
  'the service needs {0}, but --{1} is disabled on this node: set "{2}" in the configuration file of each node to an address with a free port, and restart the nodes':
    '服务依赖 {0}，但本节点禁用了 --{1}：请在每个节点的配置文件中把 {2} 设为端口空闲的地址，然后重启节点',
  'the instance under test no longer exists': '被测实例已不存在',
  'the job run no longer exists': '该次作业运行已不存在',
  'the instance has no command': '实例没有启动命令',
  'the shim received an incomplete start request': 'shim 收到的启动请求不完整',
  'this node\'s spawner process is from an older version and cannot start this instance: run flotilla node upgrade as root':
    '本节点的 spawner 进程版本过旧，无法启动该实例：请以 root 运行 flotilla node upgrade',
  'user {0} does not exist on this machine: create it': '该机器上没有用户 {0}：请先创建',
  'this node is not allowed to run processes as {0}: start the server as root with --run-as {1} (an upgrade is not enough)':
    '本节点无权以 {0} 身份运行进程：请以 root 启动服务器并加上 --run-as {1}（仅升级不够）',
  'cannot write the secret files: {0:text}: {1:text}': '无法写入机密文件 {0}：{1}',
  'cannot write {0:text}: check the free space': '无法写入 {0}：请检查剩余空间',
  'cannot bind port {0}: {1:text}': '无法绑定端口 {0}：{1}',
  'cannot open the flotilla binary: {0:text}': '无法打开 flotilla 二进制文件：{0}',
  'the service\'s user cannot execute the flotilla binary, which serves static sites: give the binary mode 755':
    '服务的运行用户无法执行提供静态站点的 flotilla 二进制文件：请将其权限设为 755',
  'the static site has no files: upload them with flotilla deploy': '静态站点没有文件：请用“flotilla deploy”部署',
  '{0} already has a shim': '{0} 已有 shim 进程',
  'the instance\'s name, command, user or sockets exceed the shim\'s limits': '实例的名称、命令、用户或套接字超过了 shim 的上限',
  'an environment variable contains a NUL byte: provide the value under files instead': '环境变量含有 NUL 字节：请改用 files 提供该值',
  'the variable {0} exceeds the limit of {1} bytes for its name, or of {2} bytes with its value: provide the value under files instead':
    '变量 {0} 的名称超过 {1} 字节，或连同值超过 {2} 字节：请改用 files 提供该值',
  'the command and its environment have {0} bytes, and this node\'s limit (getconf ARG_MAX) is {1}: provide large secrets under files instead':
    '命令和环境变量共 {0} 字节，而本节点的上限（getconf ARG_MAX）为 {1}：较大的机密请改用 files 提供',
  'the environment is too large: the limit is {0} bytes, including the command': '环境变量过大：连同命令不能超过 {0} 字节',
  'cannot make {0:text} writable: the upload has a file or a symbolic link on this path; remove it or list it under ignore':
    '无法将 {0} 设为可写：上传内容在该路径上有文件或符号链接，请将其删除或加入 ignore',
  'cannot create the directory {0:text}': '无法创建目录 {0}',
  'cannot create the instance\'s writable directories: {0:text}': '无法创建实例的可写目录：{0}',
  'writable directories need a release\'s files': '可写目录要求版本带有文件',
  'cannot connect to the spawner: {0:text}': '无法连接 spawner 进程：{0}',
  'this node can no longer give a service its own user: check that root can write to {0}, and restart the server':
    '本节点已无法为服务分配独立用户：请确认 root 可以写入 {0}，然后重启服务器',
  'cannot reserve a user ID in {0}: {1:term}': '无法在 {0} 中预留用户 ID：{1}',
  /* Containers */
  'containers need root, and write access to {0}: restart the server as root': '容器需要 root 权限和 {0} 的写权限：请以 root 重启服务器',
  'the process that starts the container was killed': '启动容器的进程被终止',
  'cannot create a process in a PID namespace: {0:text}': '无法在 PID 命名空间中创建进程：{0}',
  'the paths in the image\'s VOLUME and in container.volumes exceed the limit of {0} bytes: mount a common parent directory':
    '镜像的 VOLUME 和 container.volumes 中的路径超过 {0} 字节的上限：请挂载它们共同的父目录',
  'the release has no image: deploy it with flotilla deploy, which uploads the image': '该版本没有镜像：请用“flotilla deploy”部署，它会上传镜像',
  'the image\'s command is too large: set container.args': '镜像的命令过长：请设置 container.args',
  'the image has no layers: use another image': '镜像没有任何层：请换用其他镜像',
  'the image has no command: set "run" or "container.args"': '镜像没有启动命令：请设置 run 或 container.args',
  'the image\'s STOPSIGNAL is not supported: set stop.signal': '不支持镜像的 STOPSIGNAL：请设置 stop.signal',
  'the image\'s HEALTHCHECK exceeds the limit of 8192 bytes: set health.ready': '镜像的 HEALTHCHECK 超过 8192 字节的上限：请设置 health.ready',
  'cannot read the image\'s configuration: {0:text}': '无法读取镜像配置：{0}',
  'the image is for {0}/{1}, but this node is linux/{2}. Deploy an image for this architecture':
    '镜像适用于 {0}/{1}，但本节点是 linux/{2}。请部署适用于该架构的镜像',
  'image configuration: {0:text}': '镜像配置：{0}',
  'image layer {0}: {1:text}': '镜像层 {0}：{1}',
  'the "needs" of this node\'s instances exceed the limit of {0} ports: remove some': '本节点各实例的 needs 超过 {0} 个端口的上限：请精简',
  'with its references replaced, the variable {0} exceeds the limit of {1} bytes, or that of all variables: pass large secrets in "files"':
    '替换引用后，变量 {0} 超过 {1} 字节的上限，或超过全部变量的上限：请用 files 传递较大的密钥',
  'waiting for the node\'s firewall and tunnel: {0:text}': '正在等待节点的防火墙和隧道：{0}',
  'cannot enforce "container.internal" with a router from an older version: run flotilla node upgrade as root':
    'router 进程版本过旧，无法实施“container.internal”：请以 root 运行 flotilla node upgrade',
  'containers need a node with an IPv4 address: set --advertise': '容器要求节点有 IPv4 地址：请设置 --advertise',
  'the image and the service file exceed the limit of {0} ports: remove some': '镜像和服务文件中的端口超过 {0} 个的上限：请精简',
  'the image and the service file name more than {0} ports, which requires feature version 4: upgrade all nodes, then see flotilla cluster members level':
    '镜像和服务文件中的端口超过 {0} 个，需要功能版本 4：请升级所有节点，然后查看“flotilla cluster members level”',
  'cannot start {0}, which containers, published ports and the _HOST and _PORT variables need. If the spawner is from an older version, run flotilla node upgrade as root':
    '无法启动 {0}，而容器、对外端口以及 _HOST 和 _PORT 变量都依赖它。如果 spawner 进程版本过旧，请以 root 运行 flotilla node upgrade',
  'the node\'s instances need too many services': '本节点各实例依赖的服务过多',
  'the image and the service file name more than {0} ports: remove some': '镜像和服务文件中的端口超过 {0} 个的上限：请精简',
  'the network plan exceeds 8 MiB: expose fewer ports': '网络配置超过 8 MiB：请减少暴露的端口',
};

export const probe = {
  'the image\'s HEALTHCHECK (to probe the port instead, set container.healthcheck to false): {0:probe}':
    '镜像的 HEALTHCHECK（如需改为探测端口，请将 container.healthcheck 设为 false）：{0}',
  'nothing is listening on {0} ($HOST:$PORT)': '没有进程监听 {0}（$HOST:$PORT）',
  'GET {0} returned status {1} (Host: {2}; to change it, set the probe\'s "host")': 'GET {0} 返回状态码 {1}（Host 为 {2}，可通过探针的 host 修改）',
  'GET {0} returned status {1} (Host: {2}; to change it, set the probe\'s "host"): {3}': 'GET {0} 返回状态码 {1}（Host 为 {2}，可通过探针的 host 修改）：{3}',
  'GET {0} returned status {1}: {2}': 'GET {0} 返回状态码 {1}：{2}',
  'GET {0} returned status {1}': 'GET {0} 返回状态码 {1}',
  'GET {0} redirects in a loop; if the application enforces HTTPS, make it trust the header X-Forwarded-Proto': 'GET {0} 陷入重定向循环；如果应用强制使用 HTTPS，请让它信任 X-Forwarded-Proto 请求头',
  'GET {0} at {1}: {2:term}': '向 {1} 请求 GET {0}：{2}',
  'cannot connect to {0}: {1:term}': '无法连接 {0}：{1}',
  'the probe command failed without output': '探针命令失败，且没有输出',
  'the probe timed out': '探针超时',
  'exit code {0}': '退出码 {0}',
  'signal {0}': '信号 {0}',
};
