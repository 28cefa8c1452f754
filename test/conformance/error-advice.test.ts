import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { CAUSES } from '../../broker/proto/causes.ts';
import { adviceIn } from './advice-in-source.ts';
import { OPTIONS } from './lastmile-program.ts';
import { productFiles, withoutComments } from './source-files.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const SOURCES = productFiles(ROOT).map((path) => ({ path, source: readFileSync(`${ROOT}${path}`, 'utf8') }));

/** The code that answers requests, and so cannot know which command was typed. */
const SERVING =
  /^(broker\/(api|approvals|identity|keys|keyuse|state|server\/(cluster|policy|reload))|hsm-adapters\/(pkcs11\/objects|supervisor))\//;
/** An alarm has whole commands in its remedy, and its `warning` keeps the wording of earlier releases. */
const ALARMS = /alarms\.ts$/;

/** Every option that such code has outside a command. */
const BARE_OPTIONS: Readonly<Record<string, string>> = {
  // The names of transitions.
  'broker/api/control/keys/key-lifecycle-service.ts': '--still-decrypt',
  'broker/keys/lifecycle/key-lifecycle.ts': '--still-decrypt',
  // It assembles a whole command.
  'broker/keys/destruction/destroy-command.ts':
    '--abandon --accept-reads --despite-gaps --despite-reads --reason --without',
  // Variants of a whole command in the same sentence.
  'broker/keys/tokens/workers/active-pins.ts': '--use',
  // Parts of an alarm's `warning`.
  'broker/keys/destruction/data-loss.ts': '--despite-gaps --despite-reads',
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
  const found = SOURCES.filter(({ path }) => SERVING.test(path) && !ALARMS.test(path)).flatMap(
    ({ path, source }) =>
      adviceIn(source)
        .bareOptions.filter(
          (option) => OPTIONS.has(option) && !BARE_OPTIONS[path]?.split(' ').includes(option),
        )
        .map((option) => `${path}: ${option}`),
  );
  expect(found).toEqual([]);
});
