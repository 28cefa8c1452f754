/** Detects that a restart would run another Node. A live upgrade keeps the supervisor's. */

import { closeSync, existsSync, fstatSync, openSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';

/** Covers the ELF headers and the build ID, which is a digest of the whole program. */
const HEAD_BYTES = 4096;
const BUNDLED_NODE = '/runtime/bin/node';

/** Returns where a release keeps the Node for its `broker/main.js`. An npm installation has no such file. */
const bundledNodeOf = (program: string): string => join(program, '../..', BUNDLED_NODE);

/**
 * Returns an alarm if the service needs a restart.
 * @param installed the `broker/main.js` that a restart runs
 * @param running stays readable after its file is replaced or deleted
 */
export function installedNodeAlarms(installed: string, running = '/proc/self/exe'): Alarm[] {
  const bundled = bundledNodeOf(installed);
  // Otherwise the service runs the machine's Node, which its updates replace in place.
  const next = existsSync(bundled) ? bundled : process.execPath;
  const own = fingerprint(running);
  const other = fingerprint(next);
  if (own === undefined || other === undefined || own === other) return [];
  const summary = `Node ${process.version} is running, but ${next} is another Node, which an upgrade does not apply`;
  const isSelected = next === process.execPath || process.execPath.endsWith(BUNDLED_NODE);
  const note = isSelected
    ? 'restart the service'
    : `make the unit and its drop-ins run that Node instead of ${process.execPath}, and restart the service`;
  return [
    alarm('installed-node-differs', {
      summary,
      remedy: [{ page: 'docs/runbooks/alerts.md#restart-the-broker', note }],
    }),
  ];
}

function fingerprint(path: string): string | undefined {
  try {
    using opened = new DisposableStack();
    const descriptor = opened.adopt(openSync(path, 'r'), closeSync);
    const head = Buffer.alloc(HEAD_BYTES);
    readSync(descriptor, head);
    return `${fstatSync(descriptor).size} ${head.toString('base64')}`;
  } catch {
    // There is no /proc, or an installation is under way. `status` must work anyway.
    return undefined;
  }
}
