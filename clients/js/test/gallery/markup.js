/** Markup that several pages share. */

export const each = (items, render) => items.map(render).join("");

/** A form with optimistic locking. */
export const issueForm = ({ issue }, fields) => `<form method="post" action="/issue">
  <input type="hidden" name="lock_version" value="${issue.version}">
  <div>${fields}</div><button>Save</button></form>`;

export const tableRows = (rows, cell = () => "") =>
  each(rows, (row) => `<tr data-id="${row.id}"><td>${row.title}</td><td>${cell(row)}</td></tr>`);

export const table = (rows, cell, heading = "") => `<table>
  <thead><tr><th>Title</th><th>${heading}</th></tr></thead>
  <tbody id="rows">${tableRows(rows, cell)}</tbody></table>`;

export const JQUERY = "jquery/dist/jquery.min.js";
export const TURBO = "@hotwired/turbo/dist/turbo.es2017-umd.js";
