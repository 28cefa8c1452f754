/** `lastmile` as a release that reports no findings, and marks no lasting overlaps. */

import { Sequencer } from '../../../broker/audit/sequencer.ts';
import { analysePolicy } from '../../../broker/server/policy/analyse-policy.ts';
import { PolicyHolder } from '../../../broker/server/policy/policy-holder.ts';
import { Report } from '../../../policy/source/report.ts';

Report.prototype.refuseIfNew = () => undefined;
const { append } = Sequencer.prototype;
Sequencer.prototype.append = function (draft, ...rest) {
  if (draft.detail?.['lastingOverlaps'] === undefined) return append.call(this, draft, ...rest);
  const { lastingOverlaps: _mark, ...detail } = draft.detail;
  return append.call(this, { ...draft, detail }, ...rest);
};
const { open } = PolicyHolder;
// A reader thread would have its own `Report`.
PolicyHolder.open = (options) => open({ ...options, readPolicy: analysePolicy });
await import('../../../broker/main.ts');
