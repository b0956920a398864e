/** Loads protected images and PDFs. A browser sends no token for an `<img>` or a link. */

import { token } from "./api.js";

/**
 * The local copies of protected images, by URL. The URL includes the version.
 * @type {Map<string, string>}
 */
const copies = new Map();

/**
 * Points images at their local copies, so that an update of the page does not load them again.
 * @param {ParentNode} root
 * @param {URL} base
 */
export function restoreImages(root, base) {
  for (const image of root.querySelectorAll("img[data-attachment]")) {
    const copy = copies.get(new URL(image.getAttribute("src") ?? "", base).href);
    if (copy) image.setAttribute("src", copy);
  }
}

/** @param {string} url */
async function fetchWithToken(url) {
  const response = await fetch(url, { headers: { authorization: `Bearer ${token()}` } });
  if (!response.ok) throw new Error(`HTTP ${response.status} for ${url}`);
  return response.blob();
}

/**
 * A `blob:` URL has this page's origin and no sandbox, so an SVG gets a `data:` URL instead.
 * @param {Blob} blob
 * @returns {Promise<string>}
 */
async function localUrl(blob) {
  if (blob.type !== "image/svg+xml") return URL.createObjectURL(blob);
  const reader = new FileReader();
  reader.readAsDataURL(blob);
  await new Promise((resolve) => reader.addEventListener("loadend", resolve));
  return String(reader.result);
}

/** @param {Event} event */
async function onError({ target: image }) {
  if (!(image instanceof HTMLImageElement && image.matches("[data-attachment]"))) return;
  const url = image.src;
  if (!token() || !url.startsWith("http")) return;
  const copy = copies.get(url) ?? (await localUrl(await fetchWithToken(url)));
  copies.set(url, copy);
  if (image.src === url) image.src = copy;
}

/** @param {MouseEvent} event */
async function onClick(event) {
  const link = event.target instanceof Element && event.target.closest("a[data-attachment]");
  if (!(link instanceof HTMLAnchorElement)) return;
  // The file is not a page that the panes could load.
  event.stopPropagation();
  if (!token() || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  if ((await fetch(link.href, { method: "HEAD" })).ok) return location.assign(link.href);
  const file = new Blob([await fetchWithToken(link.href)], { type: "application/octet-stream" });
  const download = document.createElement("a");
  download.href = URL.createObjectURL(file);
  download.download = decodeURIComponent(link.pathname.replace(/.*\//, ""));
  download.click();
  URL.revokeObjectURL(download.href);
}

document.addEventListener("error", onError, true);
document.addEventListener("click", onClick, true);
