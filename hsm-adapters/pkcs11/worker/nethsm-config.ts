/** Checks `usage_api` against the configuration file of Nitrokey's module. */

import fs from 'node:fs';
import type { UsageApi } from '../../adapter.ts';

/** Such an item can be an instance that is defined elsewhere. */
const ALIAS_IN_LIST = /(?:\s-\s|[[,])\s*\*[\w-]+\s*(?:[,\]]|$)/m;

/**
 * Returns why the counters must not be read, if there is a reason. The file can hold an Administrator's passphrase, so
 * only the worker reads it, and no message quotes it. Call it before dropping the permission to read files.
 */
export function moduleConfigProblem({ url, user, moduleConfig }: UsageApi): string | undefined {
  let text: string;
  try {
    text = fs.readFileSync(moduleConfig, 'utf8').replaceAll(/(^|\s)#.*/g, '');
  } catch (error) {
    return `the worker cannot read the module's configuration (${(error as NodeJS.ErrnoException).code})`;
  }
  // Only `retries` has a `count`. `tcp_keepalive.retries` resends no request.
  if (valuesOf('count', text).some((count) => count !== '0')) {
    return "the module's configuration sets `retries`, so one call can count twice: remove it, and swap the module";
  }
  // The passphrase goes only where the module sends it, and a mistyped user cannot look like a wrong PIN.
  const slots = urlsBySlot(text).filter((urls) => urls.includes(withoutFinalSlash(url)));
  if (slots.length === 0) return "`usage_api.url` is not a `url` in the module's configuration";
  if (slots.some((urls) => urls.length > 1) || ALIAS_IN_LIST.test(text)) {
    return 'the slot has several `instances` or a YAML alias for one, and each device counts only its own uses: list one instance, or do not reconcile this token';
  }
  if (!operatorsOf(text).includes(user)) {
    return "`usage_api.user` is not a `username` under `operator` in the module's configuration";
  }
  return undefined;
}

/** Each slot has one `instances`, and only an instance has a `url`. */
function urlsBySlot(text: string): string[][] {
  return text
    .split(/(?<=^|[\s{,])["']?instances["']?\s*:/)
    .map((section) => valuesOf('url', section).map(withoutFinalSlash));
}

/** Only `operator` and `administrator` have a `username`, so each belongs to the nearest of those keys before it. */
function operatorsOf(text: string): string[] {
  return text
    .split(/(?<=^|[\s{,])(?=["']?(?:operator|administrator)["']?\s*:)/)
    .filter((section) => /^["']?operator/.test(section))
    .flatMap((section) => valuesOf('username', section));
}

/** Returns a key's one-word values in block or flow YAML, from all slots. A worker loads no YAML parser. */
function valuesOf(key: string, text: string): string[] {
  const pattern = new RegExp(`(?:^|[\\s{,])["']?${key}["']?\\s*:\\s*["']?([^\\s"',}]*)`, 'g');
  return [...text.matchAll(pattern)].map(([, value = '']) => value);
}

function withoutFinalSlash(url: string): string {
  return url.replace(/\/$/, '');
}
