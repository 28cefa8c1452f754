/** `lastmile serve --instance FIXTURE`, with the clock of approvals, rotations and CRLs set to an hour after the recording. */

import { readFileSync, statSync } from 'node:fs';
import { BrokerClock } from '../../../broker/keyuse/enforcement/clock.ts';

const record = `${process.argv.at(-1)}/made.json`;
const { to } = JSON.parse(readFileSync(record, 'utf8'));
// The smaller fixtures record no period. make.ts writes this file last, and the archive keeps its time.
const recordedAt = to === undefined ? statSync(record).mtimeMs : Date.parse(to);
BrokerClock.prototype.now = () => Math.floor(recordedAt + 3_600_000 + performance.now());
// The real age of the fixture would count as downtime, and more than a day of that postpones rotations.
BrokerClock.prototype.unseenMs = () => 0;
// Shorter downtime would not count towards a quorum's waiting period.
BrokerClock.prototype.stoppedMs = () => 0;
BrokerClock.prototype.earliestNow = BrokerClock.prototype.now;
await import('../../../broker/main.ts');
