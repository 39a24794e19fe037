/* Chinese text of the trace and service map pages. */
export default {
};
