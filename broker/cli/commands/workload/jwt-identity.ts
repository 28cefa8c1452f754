/** Plans a Kubernetes, GitHub or GitLab identity: its issuer in lastmile.yaml, its rule terms and its evidence. */

import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { z } from 'zod';
import { type Pattern, parseSpiffeIdPattern } from '../../../../policy/rule/pattern.ts';
import type { YamlPath } from '../../../../policy/source/edit.ts';
import { withJsonMistake } from '../../../base/pasted.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import { fillTemplate } from '../../../identity/oidc/id-template.ts';
import { type Issuer, PRESETS } from '../../../identity/oidc/issuer.ts';
import { loadConfig, parseConfig } from '../../../server/config/config.ts';
import { type BrokerInput, brokerInput } from '../../broker-files/broker-inputs.ts';
import type { CliContext } from '../../shared/context.ts';
import { member } from '../../shared/suggested-rule.ts';
import { parsed } from '../ca/authority/own-ca.ts';
import { checkedEdit, draftConfig } from './config-draft.ts';
import type { AddFlags } from './flags.ts';
import type { CallerTerms, ConfigChange, Instance } from './instance.ts';

/** `claims` identify the owner and the workload. */
const PLATFORMS = {
  github: { claims: ['repository_owner_id', 'repository_id'], source: { from: 'github' } },
  gitlab: { claims: ['namespace_id', 'project_id'], source: { from: 'variable', name: 'LASTMILE_ID_TOKEN' } },
  kubernetes: {
    claims: ['namespace', 'service_account'],
    source: { from: 'file', path: '/var/run/lastmile/token' },
  },
} as const;
type Platform = keyof typeof PLATFORMS;

const jwkSetSchema = z.object({
  keys: z.array(z.object({ kty: z.string(), d: z.never().optional(), k: z.never().optional() })).min(1),
});

export interface JwtIdentity extends ConfigChange {
  readonly issuer: Issuer;
  readonly terms: CallerTerms;
  readonly profile: object;
  readonly audience: string;
  /** The IDs that can authenticate only after the changes. */
  readonly admitted: readonly Pattern[];
}

/** Returns undefined if the flags select no such identity. */
export async function planJwtIdentity(
  context: CliContext,
  instance: Instance,
  name: string,
  flags: AddFlags,
): Promise<JwtIdentity | undefined> {
  const type = (Object.keys(PLATFORMS) as Platform[]).find((one) => flags[one] !== undefined);
  if (type === undefined) return undefined;
  const { config } = instance;
  const { file } = config;
  const claims = claimsOf(type, flags);
  const draft = await draftConfig(instance);
  const { active, changes } = draft;
  const { attestation } = parseConfig(active, { file });
  const [known, another] = attestation.issuers.filter(
    (one) =>
      one.type === type && one.vouchesFor === 'workloads' && one.issuer === (flags.issuer ?? one.issuer),
  );
  if (another || (known ?? flags.issuer ?? PRESETS[type].issuer) === undefined)
    throw new CliError(
      EXIT.usage,
      `--issuer is required: ${file} has ${another ? 'several' : 'no'} ${type} issuers`,
      {
        advice:
          'give the `iss` claim; for Kubernetes, see `kubectl get --raw /.well-known/openid-configuration`',
      },
    );
  const index = known ? attestation.issuers.indexOf(known) : attestation.issuers.length;
  const newName = attestation.issuers.some((one) => one.name === type) ? `${type}-${index + 1}` : type;
  const inputs = await planJwks(context, instance, flags.jwksFile, known, newName);
  const [jwks] = inputs;

  const set = (path: YamlPath, value: unknown): void => draft.set(['attestation', ...path], value);
  if (attestation.audience === '') set(['audience'], `https://lastmile.${config.trustDomain}`);
  if (!attestation.selfSigned) set(['self_signed'], true);
  const [owner] = PLATFORMS[type].claims;
  if (known === undefined) {
    set(['issuers', index], {
      name: newName,
      type,
      ...(flags.issuer && { issuer: flags.issuer }),
      ...(jwks && { jwks_file: jwks.setting }),
      ...(type !== 'kubernetes' && { require: { [owner]: [claims.get(owner)] } }),
    });
  }
  const widened = Object.entries(known?.require ?? {}).filter(
    ([claim, allowed]) => claims.has(claim) && !allowed.includes(claims.get(claim)!),
  );
  for (const [claim, allowed] of widened)
    set(['issuers', index, 'require', claim, allowed.length], claims.get(claim));
  const content = draft.finish();
  const readsJwks = jwks !== undefined && jwks.text === undefined;
  const edited = checkedEdit(file, () =>
    readsJwks ? loadConfig(file, content) : parseConfig(content, { file }),
  );
  const issuer = edited.attestation.issuers.at(index);
  if (issuer === undefined) throw new Error(`the draft of ${file} lacks the issuer`);
  const { audience } = issuer;

  const spiffeId = fillTemplate(issuer.spiffeId, (claim) => {
    if (claims.has(claim)) return claims.get(claim)!;
    throw new CliError(
      EXIT.failed,
      `the issuer ${issuer.name} builds IDs from ${claim}: write the rule by hand`,
    );
  });
  const idsWith = (claim: string): Pattern =>
    parseSpiffeIdPattern(
      issuer.spiffeId
        .split('/')
        .map((part, i) => (part.replaceAll(`{${claim}}`, '').includes('{') ? '*' : spiffeId.split('/')[i]))
        .join('/'),
    );
  const admitted = known
    ? widened.map(([claim]) => idsWith(claim))
    : [idsWith(type === 'kubernetes' ? '' : owner)];
  // A custom ID template may omit a claim, and several workloads then share the ID.
  const pins = [...claims].filter(([claim]) => !issuer.spiffeId.includes(`{${claim}}`));
  const when = [...pins.map(([claim, value]) => test(claim, value)), ...refTests(type, flags.ref)]
    .map((condition) => `claims${member(issuer.name)}.${condition}`)
    .join(' && ');
  // Only GitHub binds a JWT to the caller's key. With a bearer token, all commands must share a key file.
  const isBound = type === 'github';
  const terms = {
    workloads: [spiffeId],
    evidence: { issuer: [issuer.name], ...(isBound && { bearer: false }) },
    ...(isBound && { proof: 'required' }),
    ...(when && { when }),
  };
  const { source } = PLATFORMS[type];
  const profile = isBound
    ? { evidence: { ...source, audience }, proof: 'always' }
    : { evidence: source, key: `${name}.key` };
  return { issuer, terms, profile, audience, changes, content, active, admitted, inputs };
}

/** For a known issuer, the option may only repeat its keys. */
async function planJwks(
  context: CliContext,
  instance: Instance,
  given: string | undefined,
  known: { readonly name: string; readonly jwks: { readonly file?: string | undefined } } | undefined,
  newName: string,
): Promise<BrokerInput[]> {
  if (!given) return [];
  const input = await brokerInput(context, instance, given, basename(known?.jwks.file ?? `${newName}.jwks`));
  if (known && input.file !== known.jwks.file) {
    throw new CliError(EXIT.usage, `the issuer ${known.name} gets its keys elsewhere: omit --jwks-file`);
  }
  if (input.text === undefined) return [input];
  const problem = withJsonMistake(`${given} is not JSON`, input.text);
  const { data } = jwkSetSchema.safeParse(parsed(problem, () => JSON.parse(input.text ?? '')));
  if (data === undefined) throw new CliError(EXIT.usage, `${given} is not a JWK Set of public keys`);
  if (!existsSync(input.file) || readTextSync(input.file) === input.text) return [input];
  // The other workloads of the issuer depend on these keys.
  throw new CliError(EXIT.failed, `${input.file} has other keys than ${given}, so nothing was changed`, {
    advice: 'omit --jwks-file; or, if the issuer has new keys, replace that file first',
  });
}

function claimsOf(type: Platform, flags: AddFlags): ReadonlyMap<string, string> {
  const values = flags.kubernetes?.split('/') ?? [flags.ownerId, flags.repositoryId];
  if (values.every(Boolean)) return new Map(PLATFORMS[type].claims.map((claim, i) => [claim, values[i]!]));
  throw new CliError(
    EXIT.usage,
    '--owner-id and --repository-id are required, because names can change owners',
    {
      advice: flags.gitlab
        ? `get them with \`glab api projects/${encodeURIComponent(flags.gitlab)} | jq '.namespace.id, .id'\``
        : `get them with \`gh api repos/${flags.github} | jq '.owner.id, .id'\``,
    },
  );
}

function refTests(type: Platform, ref = 'refs/heads/main'): string[] {
  if (type === 'kubernetes') return [];
  // Outsiders can trigger other events on the default branch, such as `pull_request_target`.
  if (type === 'github')
    return [test('ref', ref), 'event_name in ["push", "release", "schedule", "workflow_dispatch"]'];
  const kind = ref.startsWith('refs/tags/') ? 'tag' : 'branch';
  return [
    test('ref', ref.replace(/^refs\/\w+\//, '')),
    test('ref_type', kind),
    test('ref_protected', 'true'),
  ];
}

const test = (claim: string, value: string): string =>
  value.endsWith('*')
    ? `${claim}.startsWith(${JSON.stringify(value.slice(0, -1))})`
    : `${claim} == ${JSON.stringify(value)}`;
