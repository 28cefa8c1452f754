/** Defines the filter options of `audit query`, `audit find` and `audit tail`, one per dimension. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { peerAddress } from '../../../../policy/names/peer-address.ts';
import {
  claimDimension,
  DIMENSIONS,
  type DigestDimension,
  type Dimension,
  type Field,
  isDimension,
} from '../../../audit/query/dimensions.ts';
import { conditionsOf, type Filter } from '../../../audit/query/filter.ts';
import { valueObjection } from '../../../audit/query/values.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { digestBytes } from './digests.ts';

type Row = readonly [flags: string, help: string, normalise?: (text: string) => string | undefined];

const asHex = (text: string) => digestBytes(text)?.toString('hex');
const asLogged = (text: string) => digestBytes(text)?.toString('base64url');

const OPTIONS: Readonly<Record<Field | DigestDimension, Row>> = {
  workload: ['--workload <spiffe-id>', 'who acted; * and ** match as in a policy'],
  onBehalfOf: ['--subject, --on-behalf-of <spiffe-id>', 'the person or service that a workload acted for'],
  key: ['--key <name>', 'about this key; * and ** match as in a policy'],
  version: ['--key-version <n>', 'uses of this version'],
  kind: ['--kind <name>', 'such as key-use, policy, freeze'],
  operation: ['--operation <name>', 'such as sign, or Admin.CreateKey'],
  algorithm: ['--algorithm <name>', 'such as ES256'],
  decision: ['--decision <name>', 'allow or deny'],
  performed: ['--performed <answer>', 'whether the key was used: yes, no or unknown'],
  reason: ['--reason <name>', 'why it was refused or failed, such as RATE_LIMITED'],
  rule: ['--rule <id>', 'decided by this rule or role'],
  policy: ['--policy <hash>', 'under this policy: sha256:…'],
  token: ['--token <serial>', 'tried on this token'],
  generation: ['--generation <leaf>', 'under this software generation'],
  credential: ['--credential <sha256>', 'with this certificate, credential or piece of evidence', asHex],
  evidence: ['--evidence <sha256>', 'with a credential that rests on this evidence', asHex],
  issuer: ['--issuer <name>', 'with evidence of this issuer'],
  ca: ['--ca <sha256>', 'with an X.509-SVID below the CA that has this public key', asHex],
  peer: ['--peer <address>', 'from this IP address', peerAddress],
  approver: ['--approver <id>', 'their votes, and what was done with them'],
  approval: ['--approval <id>', 'about this approval, or using it'],
  vote: ['--vote <leaf>', 'done with this vote'],
  artifact: ['--artifact <digest>', 'the payload of a DSSE envelope, or a subject of its statement', asHex],
  input: ['--input-digest <sha256>', 'of this message or ciphertext; hex or base64', asLogged],
  output: ['--output-digest <sha256>', 'that made this signature or ciphertext', asLogged],
};

const HEADING = 'Filters (all must hold; repeat one for any of several values):';

export function withFilterOptions(command: Command): Command {
  for (const [flags, help, normalise] of Object.values(OPTIONS)) {
    const option = new Option(flags, help).argParser((text, earlier: readonly string[] = []) => {
      // Reject an empty value, so that an unset shell variable cannot silently change the query.
      if (text === '') throw new InvalidArgumentError('Give a value.');
      return [...earlier, normalise?.(text) ?? text];
    });
    command.addOption(option.helpGroup(HEADING));
  }
  return command.addOption(
    new Option('--claim <name=value>', 'with this claim in evidence of --issuer')
      .argParser(claim)
      .helpGroup(HEADING),
  );
}

function claim(text: string, earlier: ReadonlyMap<string, readonly string[]> = new Map()) {
  const [, name, value] = /^([^=\n]{1,255})=(.+)$/s.exec(text) ?? [];
  if (name === undefined) throw new InvalidArgumentError('Give NAME=VALUE, such as run_id=4711.');
  return new Map(earlier).set(name, [...(earlier.get(name) ?? []), value!]);
}

/**
 * Builds the filter from the command's options.
 * @throws CliError for a value that no entry can have, or for `--claim` without `--issuer`
 */
export function givenFilter(command: Command): Filter {
  const filter = Object.fromEntries(
    Object.entries(OPTIONS).map(([dimension, [flags]]) => [
      dimension,
      command.getOptionValue(new Option(flags).attributeName()),
    ]),
  );
  for (const { dimension, values } of conditionsOf(filter))
    for (const value of values) {
      const objection = valueObjection(dimension, value);
      if (objection !== undefined) throw new CliError(EXIT.usage, `\`${value}\`: ${objection}`);
    }
  const { issuer: issuers, claim: claims } = command.opts<{
    issuer?: string[];
    claim?: Map<string, string[]>;
  }>();
  if (claims === undefined) return filter;
  if (issuers === undefined)
    throw new CliError(EXIT.usage, 'a claim means something only with its issuer', {
      advice: 'give --issuer',
    });
  const anyOf = issuers.map((issuer) =>
    Object.fromEntries([...claims].map(([name, values]) => [claimDimension(issuer, name), values])),
  );
  return { ...filter, anyOf };
}

/** Parses `--count-by`: a comma-separated list of dimension names or filter option names. */
export function dimensionList(text: string, earlier: readonly Dimension[] = []): Dimension[] {
  const dimensions = text.split(',').map((name) => {
    const named = Object.entries(OPTIONS).find(([, [flags]]) => flags.split(/,? /).includes(`--${name}`));
    const dimension = named?.[0] ?? name;
    if (isDimension(dimension)) return dimension;
    throw new InvalidArgumentError(`Give some of ${DIMENSIONS.join(', ')}, claim:ISSUER:NAME.`);
  });
  return [...new Set([...earlier, ...dimensions])];
}
