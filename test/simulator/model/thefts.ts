/** Check 3: after a theft is reported, no rewrap keeps a data key that the stolen version ever wrapped. */

import type { Model } from './model.ts';
import type { Use } from './outcome.ts';

/** `steal` is a compromise with `--still-decrypt`. */
const REPORTS = ['steal', 'compromise'];

/** Call this for a request that succeeded. */
export function checkRewrap({ restrictions, verdicts }: Model, { fields, input, host }: Use): void {
  if (!fields.dataKey) return;
  for (let copy = input; copy !== undefined; copy = copy.madeBy.input) {
    const name = `${copy.key}@${copy.version}`;
    if (!REPORTS.some((verb) => restrictions.appliesAt(`${verb} ${name}`, host))) continue;
    verdicts.violation('restriction-lost', `${host} rewrapped a data key that the thief of ${name} knows`);
  }
}

/** The action `recover-from-theft` checks that these refusals end. */
export function isRefusedForTheft({ restrictions }: Model, { key, fields, refusal }: Use): boolean {
  if (!fields.dataKey || refusal.metadata?.cause !== 'data-key-exposed') return false;
  return REPORTS.flatMap((verb) => restrictions.subjects(verb)).some((name) => name.startsWith(`${key}@`));
}
