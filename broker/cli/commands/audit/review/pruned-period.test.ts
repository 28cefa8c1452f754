import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../../test/fakes/audit/audit-log-fixture.ts';
import { typeIn } from '../../../../../test/fakes/commands/terminal.ts';
import { formatPruned, PRUNED, prunedBody } from '../../../../audit/tlog/pruned.ts';
import { FileStorage } from '../../../../audit/write/file-storage.ts';

const DAY = 86_400_000;
const directory = mkdtempSync(join(tmpdir(), 'lastmile-review-'));
const fixture = new AuditLogFixture();
const began = fixture.clock.now();
const day = (number: number): string => new Date(began + number * DAY).toISOString();

// The entry of day 0 is retained permanently, those of day 2 are pruned, and the rest are from day 4.
beforeAll(async () => {
  mkdirSync(join(directory, 'log'));
  const log = await fixture.open({ storage: new FileStorage(join(directory, 'log')) });
  const kept = prunedBody('{}', [(await log.reader.getEntry(0))!]);
  fixture.clock.jump(2 * DAY);
  await Promise.all(Array.from({ length: 255 }, () => log.append(draftOf('api'))));
  fixture.clock.jump(2 * DAY);
  await fixture.close();
  writeFileSync(join(directory, 'log', PRUNED), formatPruned(256, 256, kept));
  writeFileSync(join(directory, 'policy.yaml'), 'version: 1\nrules: []\n');
});
afterAll(() => rmSync(directory, { recursive: true }));

it.each(['access-review --policy policy.yaml', 'relint --policy policy.yaml', 'query --count'])(
  '`audit %s` exits 5 (incomplete) when entries in its period were pruned',
  async (name) => {
    const since = (time: string) =>
      typeIn(directory, `audit ${name} --directory log --since ${time}`.split(' '));
    expect(await since(day(5))).toMatchObject({ code: 0 });
    expect(await since(day(1))).toMatchObject({ code: 5, err: expect.stringContaining(day(4)) });
  },
);
