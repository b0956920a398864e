/** What release `fe0917a` adds to the public API. Removing any part of it is a compile error. */

import * as editing from "@tidings/client/editing";
import type * as events from "@tidings/client/events";
import * as fallback from "@tidings/client/fallback";
import * as page from "@tidings/client/page";
import * as check from "@tidings/client/page-check";
import * as record from "@tidings/client/record";
import type * as server from "@tidings/client/server";
import type * as swr from "@tidings/client/swr";
import type * as tanstack from "@tidings/client/tanstack-query";
import type { Includes, Words } from "./assertions.js";

type WriteReport = check.Report["writes"][number];

export type Members = [
  Pick<server.LiveOptions, "fixed_time">,
  Pick<events.EventLogOptions, "json">,
  Pick<record.RecordOptions | record.ServerOptions, Words<"routes postReads">>,
  Pick<tanstack.LiveOptions | swr.LiveOptions, "isRead">,
  Pick<check.Options, Words<"login cookies storageState actions ignore clicks">>,
  Pick<check.Options, Words<"restMs waitMs tryMorph screenshots">>,
  Pick<check.Report, Words<"url isPassed writes">>,
  Pick<WriteReport, Words<"write isPassed idle reader morphed isReloadNeedless">>,
  Pick<WriteReport["idle"], Words<"outcome cause isPassed differences outside actions">>,
  Includes<WriteReport["idle"]["outcome"], "in place" | Words<"reloaded notice unchanged">>,
  Includes<check.Action, { click: string } | { scroll: string } | { press: string }>,
  Includes<check.Action, { type: string; text: string } | { select: string; value: string }>,
];

declare const request: page.PageRequest;
declare const browser: Parameters<typeof check.checkPage>[0];
declare const report: check.Report;
const url = "/tidings";
const options: page.PageOptions = {
  url,
  refresh: (keys) => keys satisfies string[],
  isBusy: () => false,
  isRead: (read) => read.method === "GET",
  key: (read) => read.url,
  isFailure: (body) => body.includes("errors"),
};

request satisfies { method: string; url: string; headers: Headers; body: string };
options.refresh(["notes"]);
page.connectPage(options) satisfies () => void;
page.connectPage({ url, async refresh() {} });
// These compile without `key` too, although the argument is then undefined.
page.connectPage({ url, refresh: (keys: string[]) => keys });
page.connectPage({ url, refresh: (keys) => keys satisfies string[] });

options satisfies fallback.FallbackOptions;
fallback.withFallback({ url }) satisfies page.PageOptions;
page.connectPage(fallback.withFallback({ url, refresh: (keys: string[]) => keys }));
editing.isEditing satisfies () => boolean;
editing.hasUnsentInput satisfies () => boolean;

record.record("select * from notes");
record.record("select * from notes where id = ?", [1] as const);
JSON satisfies events.PayloadCodec;

check.checkPage(browser, { url, writes: ["true", () => {}] }) satisfies Promise<check.Report>;
check.formatReport(report) satisfies string;
