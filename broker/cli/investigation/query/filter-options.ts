/** Defines the filter options of `audit query`, `audit find` and `audit tail`, one per dimension. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { claimSpellings } from '../../../../policy/names/claim-name.ts';
import {
  claimDimension,
  DIMENSIONS,
  type DigestDimension,
  type Dimension,
  type Field,
  isDimension,
} from '../../../audit/query/dimensions.ts';
import { conditionsOf, type Filter } from '../../../audit/query/filter.ts';
import { checkDimensionValue } from '../../../audit/query/values.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { asRecorded } from '../../../evidence/query/filter-values.ts';
import type { Options } from '../../shared/options.ts';

type Row = readonly [flags: string, help: string];

const OPTIONS: Readonly<Record<Exclude<Field, 'encryption'> | DigestDimension, Row>> = {
  workload: ['--workload <spiffe-id>', 'caller; * and ** match as in a policy'],
  onBehalfOf: ['--subject, --on-behalf-of <spiffe-id>', 'the person or service that a workload acted for'],
  key: ['--key <name>', 'key name; * and ** match as in a policy'],
  version: ['--key-version <n>', 'key version'],
  kind: ['--kind <name>', 'entry kind, such as key-use, policy or freeze'],
  operation: ['--operation <name>', 'operation, such as sign or Admin.CreateKey'],
  algorithm: ['--algorithm <name>', 'algorithm, such as ES256'],
  decision: ['--decision <name>', 'allow or deny'],
  performed: ['--performed <answer>', 'whether the key was used: yes, no or unknown'],
  reason: [
    '--reason <name>',
    'reason for a denial or failure, such as RATE_LIMITED; see also --context-reason',
  ],
  rule: ['--rule <id>', 'rule or role that decided the request'],
  policy: ['--policy <hash>', 'hash of the active policy: sha256:…'],
  token: ['--token <name|serial>', 'token on which the operation was attempted'],
  generation: ['--generation <leaf>', 'leaf index of the runtime manifest'],
  credential: ['--credential <sha256>', "digest of the caller's certificate, credential or evidence"],
  credentialKey: ['--credential-key <sha256>', "digest of the caller's public key"],
  evidence: ['--evidence <sha256>', "digest of the evidence behind the caller's credential"],
  issuer: ['--issuer <name>', "issuer of the caller's evidence"],
  ca: ['--ca <sha256>', "digest of the public key of a CA above the caller's X.509-SVID"],
  peer: ['--peer <address>', "caller's IP address"],
  approver: ['--approver <id>', "this approver's votes, and the operations that used them"],
  approval: ['--approval <id>', 'entries that concern or use this approval'],
  vote: ['--vote <leaf>', 'operations that used this vote'],
  artifact: [
    '--file-digest, --artifact <digest>',
    "digest of a DSSE envelope's payload or subject, or of a file signed with OpenPGP; see also --artefact",
  ],
  contextTool: ['--tool, --context-tool <text>', 'tool that the caller named; * matches any characters'],
  contextArtefact: [
    '--artefact, --context-artefact <text>',
    'artefact that the caller named; * matches any characters; for a DSSE digest, see --file-digest',
  ],
  contextReason: ['--context-reason <text>', 'reason that the caller gave; * matches any characters'],
  contextTicket: [
    '--ticket, --context-ticket <text>',
    'ticket that the caller named; * matches any characters',
  ],
  input: ['--input-digest <sha256>', 'digest of the input message or ciphertext, in hex or base64'],
  output: ['--output-digest <sha256>', 'digest of the resulting signature or ciphertext'],
};

const HEADING = 'Filters (all must match; repeat an option to match any of its values):';

const BY_SPELLING: Options = {
  ...Object.fromEntries(
    Object.entries(OPTIONS).map(([dimension, [flags, help]]) => [flags, optionOf(dimension, help)]),
  ),
  '--claim <name=value>': { help: 'claim in the evidence from --issuer', parse: pair, group: HEADING },
  '--encryption-context <name=value>': {
    help: "pair in the request's encryption context",
    parse: pair,
    group: HEADING,
  },
};

/** These add nothing to the type of a command's flags. Read them with `filterFromOptions`. */
export const FILTER_OPTIONS: Record<never, never> = BY_SPELLING;

function optionOf(dimension: string, help: string): Options[string] {
  const parse = (text: string, earlier: readonly string[] = []): string[] => {
    // Reject an empty value, so that an unset shell variable cannot silently change the query.
    if (text === '') throw new InvalidArgumentError('Give a value.');
    return [...earlier, asRecorded(dimension, text)];
  };
  return { help, parse, group: HEADING };
}

function pair(text: string, earlier: ReadonlyMap<string, readonly string[]> = new Map()) {
  const [, name, value] = /^([^=\n]{1,255})=(.+)$/s.exec(text) ?? [];
  if (name === undefined) throw new InvalidArgumentError('Give NAME=VALUE, such as run_id=4711.');
  return new Map(earlier).set(name, [...(earlier.get(name) ?? []), value!]);
}

/** @throws CliError for a value that no entry can have, or for `--claim` without `--issuer` */
export function filterFromOptions(command: Command): Filter {
  const filter = Object.fromEntries(
    Object.entries(OPTIONS).map(([dimension, [flags]]) => [
      dimension,
      command.getOptionValue(new Option(flags).attributeName()),
    ]),
  );
  for (const { dimension, values } of conditionsOf(filter))
    for (const value of values) {
      const rejectionReason = checkDimensionValue(dimension, value);
      if (rejectionReason === undefined) continue;
      const advice = dimension === 'artifact' && {
        advice: 'to match the name that a caller gave, use --artefact',
      };
      throw new CliError(EXIT.usage, `\`${value}\`: ${rejectionReason}`, { ...advice });
    }
  for (const [name, values] of command.getOptionValue('encryptionContext') ?? [])
    filter[`encryption:${name}`] = values;
  const { issuer: issuers, claim: claims } = command.opts<{
    issuer?: string[];
    claim?: Map<string, string[]>;
  }>();
  if (claims === undefined) return filter;
  if (issuers === undefined)
    throw new CliError(EXIT.usage, 'a claim filter needs its issuer', {
      advice: 'give --issuer',
    });
  const anyOf = issuers.map((issuer) =>
    Object.fromEntries(
      [...claims].map(([name, values]) => [claimDimension(issuer, name), claimSpellings(values)]),
    ),
  );
  return { ...filter, anyOf };
}

/** For an empty result: --artifact and --artefact differ by one letter, and both accept a digest. */
export function spellingHint(filter: Filter): string {
  const isUsed = conditionsOf(filter).some(({ dimension }) => /^(artifact|contextArtefact)$/.test(dimension));
  return isUsed
    ? "--artefact matches the caller's context, and --file-digest (also --artifact) a digest in a DSSE envelope\n"
    : '';
}

/** Parses `--count-by`: a comma-separated list of dimension names or filter option names. */
export function dimensionList(text: string, earlier: readonly Dimension[] = []): Dimension[] {
  const dimensions = text.split(',').map((name) => {
    const named = Object.entries(OPTIONS).find(([, [flags]]) => flags.split(/,? /).includes(`--${name}`));
    const dimension = named?.[0] ?? name.replace(/^encryption-context\b/, 'encryption');
    if (isDimension(dimension)) return dimension;
    throw new InvalidArgumentError(
      `Give one or more of ${DIMENSIONS.join(', ')}, encryption:NAME, claim:ISSUER:NAME.`,
    );
  });
  return [...new Set([...earlier, ...dimensions])];
}
