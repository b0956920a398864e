/**
 * Replaces `@tidings/client/next` in a browser's bundle. A client component cannot make its route
 * dynamic, so `<Live />` would miss changes there. The import fails the build, which prints it.
 */

// @ts-expect-error
import "Tidings needs <Live> in a server component. Move it to a layout without 'use client'";

export function Live(): null {
  return null;
}
