/** Runs the property test of policies. See docs/contributing/fault-tests.md. */

import { enableCompileCache } from 'node:module';
import { Command } from 'commander';
import { parsePoliciesInline } from '../deployment/inline-policy.ts';
import { installVirtualTime } from '../deployment/virtual-time.ts';
import { seedList } from '../seed-list.ts';

enableCompileCache();
installVirtualTime();
parsePoliciesInline();
const { runSeed } = await import('./trial.ts');

const program = new Command('node test/simulator/policies/main.ts')
  .description("Offer random policies to a real broker, and judge each signature by each rule's own terms.")
  .requiredOption('--seeds <list>', 'run these seeds, such as 7,20-29', seedList)
  .option('--trace', "print every request, command and line of the broker's operational log")
  .option('--json', 'print the report as JSON');
const options = program.parse().opts();
if (process.getuid() !== 0) program.error('the production profile needs root: run the command with sudo');

const print = (line: string) => void process.stdout.write(`${line}\n`);
const report = { counts: {}, violations: [] };
for (const seed of options.seeds) await runSeed(seed, report, options.trace ? print : () => undefined);

if (options.json) {
  print(JSON.stringify(report));
} else {
  for (const violation of report.violations) print(violation);
  for (const name of Object.keys(report.counts).sort())
    print(`${String(report.counts[name]).padStart(7)}  ${name}`);
}
process.exitCode = report.violations.length === 0 ? 0 : 1;
