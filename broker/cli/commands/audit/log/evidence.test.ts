import { hash } from 'node:crypto';
import { statSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';

it('shows evidence only if its digest matches, and escapes control characters in claims', async () => {
  const shell = await CommandLine.start();
  onTestFinished(() => shell.stop());
  const content = Buffer.from(`e30.${Buffer.from('{"ref":"main\u009b2J"}').toString('base64url')}`);
  shell.broker.answers.set('GetEvidence', () => ({ kind: 'oidc', content, leafIndex: 7, workload: 'job' }));
  const { out } = await shell.run(['audit', 'evidence', hash('sha256', content)]);
  expect(out).toMatch(/^oidc presented by job; log entry 7\n.*"ref": "main/s);
  expect(out).not.toContain('\u009b');
  expect(await shell.run(['audit', 'evidence', 'ab'.repeat(32)])).toMatchObject({ code: 4, out: '' });
});

it('saves evidence, which may be a bearer token, with mode 0600', async () => {
  const shell = await CommandLine.start();
  onTestFinished(() => shell.stop());
  const content = Buffer.from('e30.e30');
  shell.answers('GetEvidence', { kind: 'oidc', content, leafIndex: 7, workload: 'job' });
  await shell.run(['audit', 'evidence', hash('sha256', content), '--out', 'token']);
  expect(statSync(shell.path('token')).mode & 0o777).toBe(0o600);
});
