/* Chinese text of the gateway, queue, log, key/value and ZooKeeper pages. */
export default {
};
