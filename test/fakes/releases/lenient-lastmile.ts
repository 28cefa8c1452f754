/** `lastmile` as a release that reports no findings. */

import { analysePolicy } from '../../../broker/server/policy/analyse-policy.ts';
import { PolicyHolder } from '../../../broker/server/policy/policy-holder.ts';
import { Report } from '../../../policy/source/report.ts';

Report.prototype.refuseIfNew = () => undefined;
const { open } = PolicyHolder;
// A reader thread would have its own `Report`.
PolicyHolder.open = (options) => open({ ...options, readPolicy: analysePolicy });
await import('../../../broker/main.ts');
