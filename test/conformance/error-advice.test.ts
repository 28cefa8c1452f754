import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { CAUSES } from '../../broker/proto/causes.ts';
import { adviceIn } from './advice-in-source.ts';
import { OPTIONS } from './lastmile-program.ts';
import { productFiles, withoutComments } from './source-files.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const SOURCES = productFiles(ROOT).map((path) => ({ path, source: readFileSync(`${ROOT}${path}`, 'utf8') }));

/** The code that runs only in a command or a client, and may name its own options. All other code is checked. */
const IN_COMMANDS = /^broker\/(main\.ts|cli\/|client\/|console\/|evidence\/|server\/dev\/)/;

/** Every occurrence of an option outside a command, in the order of its file. */
const BARE_OPTIONS: Readonly<Record<string, string>> = {
  // The names of transitions.
  'broker/api/control/keys/key-lifecycle-service.ts': '--still-decrypt',
  'broker/keys/lifecycle/key-lifecycle.ts':
    '--still-decrypt --still-decrypt --still-decrypt --still-decrypt --still-decrypt',
  // The arguments of a child process.
  'broker/server/upgrade/supervisor.ts': '--config',
  // The command builder itself.
  'broker/base/command-hint.ts': '--online --reason',
  // A decrement.
  'broker/audit/entry/json-bytes.ts': '--at',
  // An option of mysql.
  'broker/common/records/record-lines.ts': '--raw',
  // An option of Docker.
  'broker/server/preconditions.ts': '--user',
  // Text for the reference pages.
  'broker/common/alarms/kinds/keys.ts': '--despite-gaps',
  'broker/server/config/renewal.ts': '--move-renewals',
  // These say how a key was created, and advise nothing.
  'policy/decision.ts': '--raw-signing',
  'policy/diff/format-diff.ts': '--raw-signing --raw-signing',
  'policy/replay/cases.ts': '--raw-signing',
  'policy/replay/suggest.ts': '--raw-signing',
  // Only `restore` prints these.
  'broker/server/backup/discard-history.ts': '--reason --nothing-lost',
  'broker/server/backup/old-log.ts': '--entries',
  'broker/server/backup/restore.ts': '--reason --verifier-key --log --state --log --keep-log --keep-log',
  'broker/server/backup/target.ts': '--state --keep-log --log',
  // Only `cluster leave` prints this.
  'broker/server/backup/leave-cluster.ts': '--reason',
  // Only `backup create` prints this.
  'broker/server/backup/series.ts': '--keep',
  // An option to omit. Every command that queries a running broker has it.
  'broker/audit/history/gap-search.ts': '--control',
};

/** Returns the statements that raise a reason which has no next step of its own, and give no cause. */
function withoutCause(source: string): string[] {
  const raised =
    /(?:new (?!AuditError|ExportError|LastmileError)\w+|super)\(\s*'(?:CONFLICT|STATE_UNAVAILABLE)',.*?;$/gms;
  const statements = withoutComments(source).match(raised) ?? [];
  return statements.filter((statement) => !/[{,]\s+because(:|,| \})/.test(statement));
}

test('every CONFLICT and STATE_UNAVAILABLE has a cause', () => {
  expect(withoutCause("throw new Failure('CONFLICT', 'no, because it is late');")).toHaveLength(1);
  const found = SOURCES.flatMap(({ path, source }) => withoutCause(source).map((text) => `${path}: ${text}`));
  expect(found).toEqual([]);
});

test('every cause is raised somewhere', () => {
  const raising = SOURCES.filter(({ path }) => !/\/(causes|cause-hints)\.ts$/.test(path));
  const isRaised = (cause: string) => raising.some(({ source }) => source.includes(`'${cause}'`));
  expect(Object.keys(CAUSES).filter((cause) => !isRaised(cause))).toEqual([]);
});

test('the broker names an option only as part of a command', () => {
  expect(adviceIn("'add --token'; lastmile`keys list --json`").bareOptions).toEqual(['--token']);
  const found: Record<string, string> = {};
  for (const { path, source } of SOURCES) {
    if (IN_COMMANDS.test(path)) continue;
    const options = adviceIn(source).bareOptions.filter((option) => OPTIONS.has(option));
    if (options.length > 0) found[path] = options.join(' ');
  }
  expect(found).toEqual(BARE_OPTIONS);
});
