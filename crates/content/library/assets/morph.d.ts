/** The exports of `morph.js`, which is generated from this file. */

export { morph } from "../../../../clients/js/src/page/morph/index.js";
