/** Defines and reads the selectors of `lastmile audit impact`. */

import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { inputName } from '../../../common/text/input-name.ts';
import { parseSha256, SUSPECTS, suspectNamed } from '../../../evidence/impact/suspects.ts';
import { textIn } from '../../../evidence/shared/der-items.ts';
import {
  DEFAULT_EXAMINED,
  type ImpactQuery,
  SUSPECT_KINDS,
  type Suspect,
  type SuspectKind,
} from '../../../incident/impact/report.ts';
import { collect, positiveInteger } from '../../input/arguments.ts';
import { readFileBytes, readTextInput } from '../../input/files.ts';
import { LIST_OPTIONS } from '../../input/list.ts';
import { requireRange, timeOrAgo } from '../../input/time.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { parseKnownGood } from './known-good.ts';

const MAX_FILE_BYTES = 64 * 1024 * 1024;

/** Unlike `repeatable`, it has no default for the help to show. */
const several = (help: string) => ({
  help,
  parse: (value: string, previous: string[] = []) => collect(value, previous),
});
const selector = (kind: SuspectKind) => several(SUSPECTS[kind][0]);

export const SELECTOR_OPTIONS = {
  '--workload <spiffe-id>': selector('workload'),
  '--credential <file|sha256>': selector('credential'),
  '--ca <file|sha256>': selector('ca'),
  '--issuer <name>': selector('issuer'),
  '--approver <id>': selector('approver'),
  '--rule <id>': selector('rule'),
  '--subject <spiffe-id>': selector('subject'),
  '--key <key[@version]>': selector('key'),
  '--token <serial>': selector('token'),
  '--firmware <version>': selector('firmware'),
  '--module <sha256>': selector('module'),
  '--generation <leaf|sha256>': selector('generation'),
  '--peer <address>': selector('peer'),
  '--claim <name[=value]>': several(
    "NAME=VALUE selects only matching evidence from --issuer; NAME alone groups the issuer's uses by that claim",
  ),
  '--known-good <file>': several(
    'list of unaffected values of that claim: lines, CSV, JSON or JSON Lines; - for standard input',
  ),
  ...LIST_OPTIONS,
  '--since <time>': {
    help: 'start of the compromise: RFC 3339, or a time ago such as 42d; default: the start of the log',
    parse: timeOrAgo,
  },
  '--until <time>': { help: 'end of the compromise, exclusive; default now', parse: timeOrAgo },
  '--limit <n>': {
    help: 'maximum rows per list; counts are not limited',
    parse: positiveInteger,
    default: 50,
  },
  '--examine <n>': {
    help: `maximum decryptions, JWTs and certificates to read, of each kind; exit code 5 if there are more; default ${DEFAULT_EXAMINED}`,
    parse: positiveInteger,
  },
} as const;

type SelectorFlags = FlagsOf<typeof SELECTOR_OPTIONS>;

export async function parseImpactQuery(context: CliContext, flags: SelectorFlags): Promise<ImpactQuery> {
  requireRange(flags);
  const suspects: Suspect[] = [];
  for (const kind of SUSPECT_KINDS)
    for (const text of new Set(flags[kind])) suspects.push(...(await suspectsOf(context, kind, text)));
  if (suspects.length === 0)
    throw usage(
      `select the compromised item with one of ${SUSPECT_KINDS.map((kind) => `--${kind}`).join(', ')}`,
    );
  const { since, until, limit, examine } = flags;
  return { suspects, since, until, limit, examine, ...(await claimsOf(context, flags)) };
}

async function suspectsOf(context: CliContext, kind: SuspectKind, text: string): Promise<Suspect[]> {
  if ((kind !== 'ca' && kind !== 'credential') || parseSha256(text)) return [suspectNamed(kind, text)];
  const bytes = await readFileBytes(context, text, MAX_FILE_BYTES);
  const pem = textIn(bytes, text);
  const file = pem?.includes('-----BEGIN ') ? Buffer.from(pem) : bytes;
  // Import the ASN.1 parser lazily, because every `audit` command loads this file.
  const { suspectsIn } = await import('../../../incident/impact/certificate-names.ts');
  try {
    return suspectsIn(kind, file);
  } catch (cause) {
    throw new CliError(EXIT.usage, `--${kind} ${text}: ${(cause as Error).message}`, {
      advice: 'give a certificate, PEM or DER',
      cause,
    });
  }
}

async function claimsOf(
  context: CliContext,
  flags: SelectorFlags,
): Promise<Pick<ImpactQuery, 'claims' | 'split'>> {
  const claims = new Map<string, string[]>();
  let claim: string | undefined;
  for (const text of flags.claim ?? []) {
    if (flags.issuer?.length !== 1) throw usage('--claim needs exactly one --issuer');
    const [, name, value] = /^([^=]{1,255})(?:=(.+))?$/.exec(text) ?? [];
    if (name === undefined) throw usage(`--claim takes NAME or NAME=VALUE, not \`${text}\``);
    if (value !== undefined) claims.set(name, [...(claims.get(name) ?? []), value]);
    else if (claim === undefined) claim = name;
    else throw usage('uses can be grouped by only one claim: give every other --claim a value');
  }
  let knownGood: ReadonlySet<string> | undefined;
  for (const file of flags.knownGood ?? []) {
    if (claim === undefined)
      throw usage('name the claim that the list applies to, as in --issuer github --claim run_id');
    const text = await readTextInput(context, file, MAX_FILE_BYTES);
    knownGood = parseKnownGood(text, inputName(file), claim, flags).union(knownGood ?? new Set<string>());
  }
  return { claims, split: claim === undefined ? undefined : { claim, knownGood } };
}

function usage(message: string): CliError {
  return new CliError(EXIT.usage, message);
}
