/** The exports of `client.js`, which is generated from this file. */

export { connect } from "../../../../clients/js/src/index.js";
export { createStore } from "../../../../clients/js/src/store.js";
