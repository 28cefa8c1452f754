// @module-tag heavy

import { expect, it, onTestFinished } from 'vitest';
import { startAgent } from '../../../test/fakes/agent/agent.ts';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';

it("prints the path of the Transit port's token, but never the token", async () => {
  const cli = await CommandLine.start();
  onTestFinished(() => cli.stop());
  const agent = await startAgent([
    'transit',
    '--transit-port',
    '0',
    '--instance',
    cli.path('.lastmile'),
    '--as',
    'payments',
  ]);
  await agent.stop();
  expect(agent.env['VAULT_TOKEN']).toMatch(/^[0-9a-f]{64}$/);
  expect(agent.printed() + agent.log()).not.toContain(agent.env['VAULT_TOKEN']);
});
