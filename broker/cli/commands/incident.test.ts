import { expect, it, onTestFinished } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';

it('`audit report` warns that findings may be missing if anomaly detection is stalled', async () => {
  const cli = await CommandLine.start();
  onTestFinished(() => cli.stop());
  cli.answers('Query', { start: {} });
  for (const method of ['Count', 'ListRotations']) cli.answers(method, {});
  cli.broker.answers.set('GetAccess', () => {
    throw refusal('POLICY_DENIED', 'no', 'denied');
  });
  cli.answers('ListFindings', { state: 'stalled', problems: ['anomaly detection is stalled'] });
  const { out } = await cli.run('audit report --json --timeout 60'.split(' '));
  expect(JSON.parse(out).gaps).toContain('anomaly detection is stalled');
});
