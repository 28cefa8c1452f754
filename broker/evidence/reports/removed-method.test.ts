/** Audit logs keep the entries of an RPC that this build does not have. */

import { mkdirSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { auditedChange } from '../../audit/entry/audited-change.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { gatherIncident } from './incident.ts';

const operation = 'Admin.SwitchOverCluster';

it('verifies, finds and reports a change that was made with such a method', async () => {
  const cli = await CommandLine.start();
  onTestFinished(() => cli.stop());
  mkdirSync(cli.path('log'));
  const fixture = new AuditLogFixture();
  const log = await fixture.open({ storage: new FileStorage(cli.path('log')) });
  const draft = draftOf('administrator', { kind: 'method', operation, detail: { why: 'CHG-7' } });
  await auditedChange(log, draft, (note) => note({ isChanged: true }));
  const logs = [{ origin: 'a', log: log.reader.queries() }];
  const report = await gatherIncident(logs, { reference: 'CHG-7' }, fixture.clock.now());
  await log.close();

  expect(JSON.stringify(report)).toContain(operation);
  const audit = (...words: string[]) => cli.run(['audit', ...words, '--directory', 'log']);
  expect(await audit('verify', '--verifier-key', fixture.signer.verifierKey)).toMatchObject({ code: 0 });
  expect((await audit('query', '--operation', operation)).out).toContain(operation);
});
