/** Checks `usage_api` against the configuration file of Nitrokey's module. */

import fs from 'node:fs';
import type { UsageApi } from '../../adapter.ts';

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
  if (!valuesOf('url', text).map(withoutFinalSlash).includes(withoutFinalSlash(url))) {
    return "`usage_api.url` is not a `url` in the module's configuration";
  }
  if (!operatorsOf(text).includes(user)) {
    return "`usage_api.user` is not a `username` under `operator` in the module's configuration";
  }
  return undefined;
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
