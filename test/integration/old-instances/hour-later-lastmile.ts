/** `lastmile serve --instance FIXTURE`, with the clock of approvals and rotations set to an hour after the recording. */

import { readFileSync } from 'node:fs';
import { BrokerClock } from '../../../broker/keyuse/enforcement/clock.ts';

const { to } = JSON.parse(readFileSync(`${process.argv.at(-1)}/made.json`, 'utf8'));
BrokerClock.prototype.now = () => Math.floor(Date.parse(to) + 3_600_000 + performance.now());
// The real age of the fixture would count as downtime, and more than a day of that postpones rotations.
BrokerClock.prototype.unseenMs = () => 0;
// Shorter downtime would not count towards a quorum's waiting period.
BrokerClock.prototype.stoppedMs = () => 0;
BrokerClock.prototype.earliestNow = BrokerClock.prototype.now;
await import('../../../broker/main.ts');
