/* Chinese text of the cluster, dashboard, access, secret, volume and certificate pages. */
export default {
};
