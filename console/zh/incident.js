/* Chinese text of the overview, service and deployment pages. */
export default {
};
