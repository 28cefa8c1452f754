/** Defines `lastmile policy trust`, which writes a gate's trust file from a reviewed policy. */

import { hash } from 'node:crypto';
import type { Command } from 'commander';
import { stringify } from 'yaml';
import { type LoadedPolicy, loadComposed, MAX_POLICY_BYTES } from '../../../../policy/load/load.ts';
import type { LoadedRule } from '../../../../policy/load/load-rule.ts';
import { isKeyName } from '../../../../policy/names/key-name.ts';
import { matchesPattern, spiffeIdSegments } from '../../../../policy/rule/pattern.ts';
import { spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import { composePolicy } from '../../../../policy/tenants/compose.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import {
  MAX_TRUST_BYTES,
  parsePublicKey,
  parseTrust,
  type TrustDocument,
} from '../../../evidence/proof/trust-file.ts';
import { requireValid } from '../../../evidence/shared/loaded-policy.ts';
import { collect, repeatable } from '../../input/arguments.ts';
import { readFileBytes, readTextFile, writeOutput } from '../../input/files.ts';
import { warnOfFindings } from '../../input/policy-file.ts';
import { readVerifierKeys, verifierKeyOptions } from '../../input/verifier-key.ts';
import { droppedTrustWarnings } from '../../proof/dropped-trust.ts';
import { jsonOption } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { addOptions, type FlagsOf } from '../../shared/options.ts';
import { json } from '../../shared/output.ts';

const OPTIONS = {
  '--key <name>': { help: 'name of the signing key', required: true },
  '--public-key <file>': repeatable('PEM public keys of the versions to accept (repeatable)'),
  ...verifierKeyOptions("verifier key of each broker's audit log, or @FILE (repeatable)"),
  '--rule <id>': {
    help: 'accept only this rule (repeatable); otherwise all whose votes name content, except emergency rules',
    parse: collect,
    default: [],
  },
  '--workload <spiffe-id>': "accept only this requester (default: the rules' workloads)",
  '--passkey-origin <url>': repeatable(
    "count passkey votes from this approvers' page, which a compromised broker can falsify (repeatable)",
  ),
  '--out <file>':
    'output file; warns of each key that it drops from an existing one (default: standard output)',
} as const;

type Flags = FlagsOf<typeof OPTIONS> & { readonly json?: boolean };

type PolicyPart = Pick<TrustDocument, 'rules' | 'groups' | 'approvers'>;

export function addPolicyTrust(policy: Command, context: CliContext): void {
  const command = policy
    .command('trust')
    .description(
      "Write the trust file of a deploy gate. It pins one key with its requesters, approvers and quorums. Needs no broker: run it on a reviewed policy, off the broker's host.",
    )
    .argument('<file>', 'reviewed policy file');
  addOptions(command, OPTIONS)
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile policy trust policy.yaml --key release/files --public-key files.pem --verifier-key @log.vkey --out trust.yaml\n',
    )
    .action((file: string, flags: Flags) => writeTrust(context, file, flags));
}

async function writeTrust(context: CliContext, file: string, flags: Flags): Promise<void> {
  if (!isKeyName(flags.key)) throw new CliError(EXIT.usage, `\`${flags.key}\` is not the name of one key`);
  if (flags.publicKey.length === 0) throw new CliError(EXIT.usage, '--public-key is required');
  const logKeys = await readVerifierKeys(context, flags.verifierKey);
  if (logKeys === undefined) throw new CliError(EXIT.usage, '--verifier-key is required, for each broker');
  const publicKeys = await Promise.all(flags.publicKey.map((name) => readPublicKeys(context, name)));
  const bytes = await readFileBytes(context, file, MAX_POLICY_BYTES);
  const composed = composePolicy(bytes, { file }, MAX_POLICY_BYTES);
  const loaded = loadComposed(composed, { isInForce: true });
  requireValid(loaded);
  warnOfFindings(context, file, loaded.tolerated);
  if (!composed.ok) throw new Error('a policy that cannot be parsed has no issues');
  const rules = selectRules(context, loaded, flags);
  const document: TrustDocument = {
    version: 1,
    key: flags.key,
    operation: 'sign',
    publicKeys: [...new Set(publicKeys.flat())],
    logKeys: [...new Set(logKeys)],
    passkeyOrigins: [...flags.passkeyOrigin],
    ...excerpt(composed.written as PolicyPart, rules, flags.workload),
  };
  const header = `# The trust file of a deploy gate, from the policy sha256:${hash('sha256', bytes)}.\n`;
  const yaml = header + stringify(document, { lineWidth: 0, aliasDuplicateObjects: false });
  const output = Buffer.from(flags.json === true ? json(document) : yaml);
  // A file that the gate would reject must not replace a working one.
  const trust = parseTrust(output, flags.out ?? 'output');
  const warnings = await droppedTrustWarnings(context, flags.out, trust);
  if (flags.passkeyOrigin.length === 0) warnOfPasskeys(context, rules, loaded);
  await writeOutput(context, flags.out, [output]);
  for (const warning of warnings) context.warn?.(warning);
}

async function readPublicKeys(context: CliContext, file: string): Promise<string[]> {
  const text = await readTextFile(context, file, MAX_TRUST_BYTES);
  const blocks = text.match(/-----BEGIN [^-]+-----[^-]*(?:-----END [^-]+-----)?/g) ?? [text];
  try {
    return blocks.map((block) => String(parsePublicKey(block).export({ type: 'spki', format: 'pem' })));
  } catch (cause) {
    throw new CliError(EXIT.usage, `${file}: ${(cause as Error).message}`, { cause });
  }
}

function selectRules(context: CliContext, { rules }: LoadedPolicy, flags: Flags): LoadedRule[] {
  const signing = rules.filter((rule) => allowsSigning(rule, flags));
  const use = `${flags.workload ?? 'a workload'} sign with \`${flags.key}\``;
  const unknown = flags.rule.find((id) => !signing.some((rule) => rule.id === id));
  if (unknown !== undefined) throw new CliError(EXIT.usage, `no rule \`${unknown}\` lets ${use}`);
  const selected: LoadedRule[] = [];
  for (const rule of signing) {
    const isNamed = flags.rule.includes(rule.id);
    if (flags.rule.length > 0 && !isNamed) continue;
    const problem = ruleProblem(rule, isNamed);
    if (problem === undefined) selected.push(rule);
    else if (isNamed) throw new CliError(EXIT.usage, `a gate cannot accept \`${rule.id}\`: ${problem}`);
    else context.warn?.(`the gate will refuse signatures under \`${rule.id}\`: ${problem}`);
  }
  if (selected.length > 0) return selected;
  throw new CliError(EXIT.usage, `no rule lets ${use} after votes on the content`, {
    advice: 'add a rule whose quorum has `covers: manifest` or `covers: act`',
  });
}

function allowsSigning(rule: LoadedRule, { key, workload }: Flags): boolean {
  if (rule.effect !== 'allow' || !rule.operations.includes('sign')) return false;
  if (!rule.keys.some((pattern) => matchesPattern(pattern, key.split('/')))) return false;
  if (workload === undefined) return true;
  const id = spiffeIdOrUndefined(workload);
  return id !== undefined && rule.workloads.some((pattern) => matchesPattern(pattern, spiffeIdSegments(id)));
}

function ruleProblem({ dynamic }: LoadedRule, isNamed: boolean): string | undefined {
  const quorum = dynamic?.quorum;
  if (quorum === undefined) return 'it has no quorum';
  if (quorum.covers === 'rule') return 'its votes name no content (`covers: rule`)';
  if (quorum.emergency && !isNamed) return 'it is an emergency rule, and --rule does not name it';
  return undefined;
}

/** Copies the rules' quorums as they are written, with only the groups and approvers that they name. */
function excerpt(
  written: PolicyPart,
  rules: readonly LoadedRule[],
  workload: string | undefined,
): PolicyPart {
  const ids = new Set(rules.map(({ id }) => id));
  // A rule's own `emergency` makes its quorum an emergency quorum, and the trust file has only the quorum.
  const emergencies = new Set(rules.filter(({ dynamic }) => dynamic?.isEmergency).map(({ id }) => id));
  const names = new Set(rules.flatMap(({ dynamic }) => dynamic?.quorum?.groups ?? []));
  const groups = Object.entries(written.groups).filter(([name]) => names.has(name));
  const members = new Set(groups.flatMap(([, people]) => people));
  return {
    rules: written.rules
      .filter(({ id }) => ids.has(id))
      .map(({ id, workloads, quorum }) => ({
        id,
        workloads: workload ? [workload] : workloads,
        quorum: emergencies.has(id) ? { ...quorum, emergency: true } : quorum,
      })),
    groups: Object.fromEntries(groups),
    approvers: written.approvers.filter(({ id }) => members.has(id)),
  };
}

function warnOfPasskeys(context: CliContext, rules: readonly LoadedRule[], policy: LoadedPolicy): void {
  const holders = policy.approvers.filter(({ keys }) => keys.some(({ method }) => method === 'webauthn'));
  for (const { id, dynamic } of rules) {
    if (!dynamic?.quorum?.methods.includes('webauthn')) continue;
    const voters = dynamic.quorum.groups.flatMap((group) => policy.groups.get(group) ?? []);
    if (!holders.some((holder) => voters.includes(holder.id))) continue;
    context.warn?.(
      `\`${id}\` accepts passkey votes, which the gate will refuse: set \`methods: [sshsig, jws]\` in its quorum, or give --passkey-origin`,
    );
  }
}
