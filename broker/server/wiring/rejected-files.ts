/** Reports which changed files the broker has rejected, for `systemctl status`. */

import type { Core } from './core.ts';

const POLL_MS = 500;

/** Gives no reasons: they can quote the file, and every local user can read a unit's status. */
function rejectedFiles({ configuration, policy, tls, pagesAndEgress }: Core): string {
  const rejected: string[] = [];
  if (configuration.alarms().length > 0) rejected.push('the configuration');
  if (policy.refusal !== '') rejected.push('the policy');
  if (tls.rejectedFileAlarms().length > 0) rejected.push('a certificate or trust bundle');
  if (pagesAndEgress.egressReloader.refusals().length > 0) rejected.push("a destination's credentials");
  return rejected.join(', ');
}

/** Calls `onChange` with the list, which is empty at first and once every file is active again. */
export function watchRejectedFiles(core: Core, onChange: (files: string) => void): Disposable {
  let last = '';
  return setInterval(() => {
    const files = rejectedFiles(core);
    if (files !== last) onChange(files);
    last = files;
  }, POLL_MS).unref();
}
