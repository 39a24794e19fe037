/* Chinese text of the alert pages. */
export default {
};
