/**
 * Makes a broker forget requests quickly (`--import`). It rewrites the code as it is loaded, and changes no file.
 * All members need it, because each prunes its own replica.
 */

import { registerHooks } from 'node:module';
import { isMainThread } from 'node:worker_threads';

const CACHED_PER_WORKLOAD = 4;
const RETENTION_MS = 3000;
const DAY_MS = 86_400_000;
/** SQL for `/reuse/`, without quotes, which could end the string that it is put in. */
const REUSE = `char(${[...Buffer.from('/reuse/')]})`;

/** The retention is short only for the workloads of reuse.ts, so that one round tests both kept and expired records. */
const EDITS = new Map([
  ['response cache', { from: /perWorkload: 16_?384/g, to: `perWorkload: ${CACHED_PER_WORKLOAD}` }],
  [
    'retention',
    {
      from: /FROM request WHERE at < \?/g,
      to: `FROM request WHERE at < ? + (instr(subject, ${REUSE}) > 0) * ${DAY_MS - RETENTION_MS}`,
    },
  ],
]);

if (isMainThread) {
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      if (!url.includes('/broker/') || loaded.source == null) return loaded;
      let source = String(loaded.source);
      for (const [name, { from, to }] of EDITS) {
        const edited = source.replace(from, to);
        // Fleet looks for this line, so that a change in the product cannot disable an edit unnoticed.
        if (edited !== source) process.stderr.write(`forgetful: ${name}\n`);
        source = edited;
      }
      return { ...loaded, source };
    },
  });
}
