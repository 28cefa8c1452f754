/** Checks that integration tests get the bundled CLI and agent, and that these behave like the real commands. */

import { execFileSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { expect, test } from 'vitest';
import manifest from '../../../broker/client/package.json' with { type: 'json' };
import { AGENT, pathWithAgent } from '../../fakes/agent/agent.ts';
import { programFor, runCommand } from '../../fakes/commands/run-command.ts';
import { MAIN } from '../../fakes/instance/instance.ts';

test.each(['keys --help', 'policy check missing-é.yaml'])(
  '`%s` gives the same result in-process',
  async (line) => {
    const args = line.split(' ');
    expect(programFor(args)).toBeUndefined();
    expect(await runCommand(args)).toEqual(await runCommand(args, { program: MAIN }));
  },
);

test.each(['serve', 'audit accept', 'sign --wait-for-approval 1m'])('`%s` needs a process', (line) => {
  expect(programFor(line.split(' '))).toBe(MAIN);
});

test('the agent on the PATH is the bundled one', () => {
  const script = 'command -v lastmile-agent && lastmile-agent --version';
  const printed = execFileSync('sh', ['-c', script], { env: { PATH: pathWithAgent() }, encoding: 'utf8' });
  expect(printed).toBe(`${AGENT}\n${manifest.version}\n`);
  expect(realpathSync(AGENT)).toMatch(/main\.js$/);
});
