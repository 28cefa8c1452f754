/** Runs the tour as an ordinary client process. Prints one line for each step, and exits with 1 if one fails. */

import { messageOf } from '../../../../base/unknown.ts';
import { standardOutput } from '../../../../common/fs/standard-streams.ts';
import { maintenance } from './maintenance-step.ts';
import { attestation, hours, quorum, rateLimit } from './policy-steps.ts';
import { Session } from './session.ts';
import { trail } from './trail-step.ts';

const STEPS = [
  ['identity', attestation],
  ['quorum', quorum],
  ['hours', hours],
  ['limit', rateLimit],
  ['rotation', maintenance],
  ['audit', trail],
] as const;

await using session = new Session(process.argv[2] ?? '');
for (const [name, step] of STEPS) {
  const label = name.padEnd(8);
  try {
    standardOutput().stream.write(`  ok    ${label}  ${await step(session)}\n`);
  } catch (error) {
    standardOutput().stream.write(`  FAIL  ${label}  ${messageOf(error)}\n`);
    process.exitCode = 1;
  }
}
