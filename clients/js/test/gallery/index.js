/** Small pages of real libraries. `site.js` describes their properties. */

import { FORMS } from "./forms.js";
import { FRAGMENTS } from "./fragments.js";
import { FRAMEWORKS } from "./frameworks.js";
import { WIDGETS } from "./widgets.js";

/** @type {Record<string, import("./site.js").Page>} */
export const GALLERY = { ...FORMS, ...WIDGETS, ...FRAMEWORKS, ...FRAGMENTS };
