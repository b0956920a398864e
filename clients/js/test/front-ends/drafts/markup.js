/** A page whose widget is given as HTML. Its inline handlers can call the API. */

import * as api from "../../scenarios/pages/api.js";
import { connect, root, widget } from "./connect.js";

globalThis.api = api;
root.innerHTML = widget;
document.addEventListener("submit", (event) => event.defaultPrevented || api.submit(event));
globalThis.tinymce?.init({ selector: "textarea", menubar: false, toolbar: false, height: 150 });
globalThis.editor = globalThis.CodeMirror?.(root, { value: "Old notes " });
connect();
