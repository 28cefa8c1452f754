/** Defines `lastmile certificates`, which lists and revokes certificates issued through `SignCertificate`. */

import { X509Certificate } from 'node:crypto';
import type { Command } from 'commander';
import { lastmile } from '../../base/command-hint.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { derItems } from '../../evidence/shared/der-items.ts';
import type { IssuedCertificate__Output } from '../../proto/gen/lastmile/v1/IssuedCertificate.ts';
import type { RevokeCertificatesRequest } from '../../proto/gen/lastmile/v1/RevokeCertificatesRequest.ts';
import type { RevokeCertificatesResponse__Output } from '../../proto/gen/lastmile/v1/RevokeCertificatesResponse.ts';
import { MAX_REVOKED, REASON_CODES } from '../../proto/revocation.ts';
import { count, positiveInteger, repeatable } from '../input/arguments.ts';
import { readFileBytes } from '../input/files.ts';
import { timeOrAgo } from '../input/time.ts';
import { CONTROL } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { REASON } from '../shared/common-options.ts';
import { confirm } from '../shared/confirm.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { printable, table, write } from '../shared/output.ts';
import { parseKeyVersionArgument } from './keys/key-lifecycle.ts';

type Outcome = Pick<
  RevokeCertificatesResponse__Output,
  'certificates' | 'revoked' | 'unknown' | 'crls' | 'withoutCrl'
>;

const MAX_FILE_BYTES = 256 * 1024;
const MAX_SHOWN = 50;

const SELECTION = {
  '--workload <spiffe-id>': 'select certificates issued to this workload',
  '--credential <sha256>': 'select certificates requested with this SVID, credential or evidence',
  '--issuer <key[@version]>': 'select certificates signed with this key or key version',
  '--since <time>': {
    help: 'select certificates issued since this time: RFC 3339, or an age such as 2h',
    parse: timeOrAgo,
  },
} as const;

export function addCertificates(program: Command, context: CliContext): void {
  const certificates = program
    .command('certificates')
    .description('List and revoke unexpired certificates that `sign-certificate` issued. For operators.');
  addList(certificates, context);
  addRevoke(certificates, context);
}

function selectionOf({ workload, credential, issuer, since }: FlagsOf<typeof SELECTION>) {
  // An empty value usually comes from an unset shell variable. Ignoring it would widen the selection.
  if ([workload, credential, issuer].includes(''))
    throw new CliError(EXIT.usage, '--workload, --credential and --issuer must not be empty');
  const key =
    issuer !== undefined && /[@#]/.test(issuer) ? parseKeyVersionArgument(issuer) : { key: issuer ?? '' };
  return { workload: workload ?? '', credential: credential ?? '', since: since ?? '', ...key };
}

function addList(certificates: Command, context: CliContext): void {
  commandsOf(certificates, context)('list', {
    description: 'List unexpired certificates, most recently issued or revoked first.',
    options: {
      ...SELECTION,
      '--revoked': 'list only revoked certificates',
      '--limit <n>': {
        help: 'maximum number of certificates, up to 1000',
        parse: positiveInteger,
        default: MAX_SHOWN,
      },
      '--before <n>': { help: 'continue from the cursor that the previous page printed', parse: count },
    },
    examples: ['lastmile certificates list --issuer payments/ca --since 2h'],
    connection: CONTROL,
    prepare: ({ flags }) => selectionOf(flags),
    run: (client, { prepared: selection, flags: { revoked = false, limit, before = 0 } }) =>
      client.admin('ListCertificates', { selection, revoked, limit, before }),
    text: (page) => `${tableOf(page.certificates)}${page.certificates.length} of ${page.total}\n`,
    omissions({ certificates: shown, total, continueBefore }, { flags }) {
      if (continueBefore === 0) return [];
      const older = {
        what: 'older certificates',
        advice: `for the next page, add --before ${continueBefore}`,
        isBeyondLimit: true,
      } as const;
      // After the first page, the total also counts the newer certificates.
      return [flags.before ? older : { ...older, count: Math.max(1, total - shown.length) }];
    },
  });
}

function addRevoke(certificates: Command, context: CliContext): void {
  commandsOf(certificates, context)('revoke', {
    description:
      'Revoke certificates permanently. Specify them by file or serial number, or select them with the filter options. Waits until the updated CRLs are published. Exit code 5 if a revocation is on no served CRL, so that verifiers cannot learn of it.',
    arguments: { '[file...]': 'certificate files, PEM or DER; CA certificates in a chain are skipped' },
    options: {
      ...SELECTION,
      '--serial <hex>': repeatable('serial number of a certificate to revoke (repeatable)'),
      ...REASON,
      '--reason-code <name>': {
        help: 'revocation reason to list in the CRL',
        choices: [...REASON_CODES.keys()],
        default: 'unspecified',
      },
      '--dry-run': 'list the certificates without revoking them',
      '--yes': 'revoke all selected certificates without confirmation',
    },
    examples: [
      "lastmile certificates revoke api.pem --reason-code keyCompromise --reason 'incident 12'",
      "lastmile certificates revoke --workload spiffe://example.org/ns/payments/sa/api --since 2h --reason 'incident 12' --dry-run",
    ],
    connection: CONTROL,
    async prepare({ args: { file: files }, flags }) {
      const { reason, reasonCode, dryRun = false } = flags;
      const common = { selection: selectionOf(flags), reason, reasonCode, dryRun };
      const ders: Uint8Array[] = [];
      for (const file of files) ders.push(...(await certificatesToRevoke(context, file)));
      const named = [
        ...chunks(flags.serial, MAX_REVOKED.serials).map((serials) => ({ ...common, serials })),
        ...chunks(ders, MAX_REVOKED.certificates).map((some) => ({ ...common, certificates: some })),
      ];
      return { common, named };
    },
    async run(client, { flags, prepared: { common, named } }) {
      if (named.length > 0) return revokeAll(client, named);
      const revoked =
        common.dryRun || flags.yes === true
          ? 0
          : (await revokeAll(client, [{ ...common, dryRun: true }])).revoked;
      await confirm(context, {
        isAgreed: revoked === 0,
        question: `Certificates to revoke permanently: ${revoked}.`,
        otherwise: 'nothing was revoked',
        advice: `${revoked} would be revoked: --dry-run shows them, --yes revokes them`,
      });
      return revokeAll(client, [common]);
    },
    text: (outcome, { context, flags }) => outcomeText(context, outcome, flags.dryRun !== true),
    verdict: (outcome, { flags }) => requirePublished(outcome, flags.dryRun !== true),
  });
}

async function revokeAll(
  client: ControlClient,
  requests: readonly RevokeCertificatesRequest[],
): Promise<Outcome> {
  const all: Outcome = { certificates: [], revoked: 0, unknown: [], crls: [], withoutCrl: 0 };
  for (const request of requests) {
    let before = 0;
    do {
      const page = await client.admin('RevokeCertificates', { ...request, before });
      all.certificates.push(...page.certificates);
      all.unknown.push(...page.unknown);
      all.revoked += page.revoked;
      all.withoutCrl += page.withoutCrl;
      all.crls = page.crls;
      before = page.continueBefore;
    } while (before !== 0);
  }
  return { ...all, crls: affectedCrls(all) };
}

function affectedCrls({ certificates, unknown, crls }: Outcome): Outcome['crls'] {
  const keyIds = new Set(certificates.map(({ authorityKeyId }) => authorityKeyId));
  // A repeated command selects no certificates, but its earlier revocations may be unpublished, so check every CRL.
  const isRepeated = certificates.length + unknown.length === 0;
  return crls.filter(({ authorityKeyId }) => isRepeated || keyIds.has(authorityKeyId));
}

function outcomeText(context: CliContext, outcome: Outcome, isDone: boolean): string {
  const { certificates, crls } = outcome;
  const shown = certificates.slice(0, MAX_SHOWN);
  context.omit?.({
    what: 'more certificates',
    count: certificates.length - shown.length,
    advice: '--json lists all',
  });
  const crlLines = (isDone ? crls : []).map((crl) => `${printable(crlText(crl))}\n`);
  return `${conclusionOf(outcome, isDone)}\n${tableOf(shown)}${crlLines.join('')}`;
}

function conclusionOf({ certificates, revoked, crls, withoutCrl }: Outcome, isDone: boolean): string {
  const earlier = certificates.length - revoked;
  const counts = `${revoked} ${isDone ? 'revoked' : 'would be revoked'}${earlier === 0 ? '' : `, ${earlier} already revoked`}`;
  if (withoutCrl > 0) return `${counts}, but verifiers keep accepting ${withoutCrl}, which no CRL lists`;
  if (isDone && crls.some(isBehind)) return `${counts}, but verifiers cannot learn of that yet`;
  return counts;
}

function crlText({ key, version, number, url, isServed, problem }: Outcome['crls'][number]): string {
  if (problem !== '') return problem;
  if (isServed) return `CRL ${number} of ${key}#${version} is served at ${url}`;
  return `no CRL of ${key}#${version} is served`;
}

function isBehind({ problem, number, isServed }: Outcome['crls'][number]): boolean {
  return problem !== '' || (number > 0 && !isServed);
}

/** @throws CliError if a certificate is unknown or expired, or verifiers cannot learn of a revocation */
function requirePublished({ unknown, crls, withoutCrl }: Outcome, isDone: boolean): void {
  if (unknown.length > 0)
    throw new CliError(EXIT.failed, `unknown or expired: ${unknown.join(', ')}`, {
      advice:
        'to revoke a certificate that the broker has no record of, pass its file; its issuer must still be in a certificate profile',
    });
  if (!isDone) return;
  if (withoutCrl > 0) {
    throw new CliError(
      EXIT.incomplete,
      'the revocation is recorded, but reaches no verifier except this broker',
      {
        advice:
          "have each verifier block the certificates, or stop trusting their issuer; or, if the issuer's key can still sign, set `crl` in its certificate profile and `listen.publication`, and give verifiers the CRL: see docs/guides/issue-certificates.md#publish-crls",
      },
    );
  }
  if (crls.some(isBehind)) {
    throw new CliError(EXIT.incomplete, 'the revocation is recorded, but not every CRL lists it yet', {
      advice: `${lastmile`status`} shows each CRL and any signing errors; the CRL follows once they are fixed`,
    });
  }
}

function tableOf(certificates: readonly IssuedCertificate__Output[]): string {
  const rows = certificates.map(({ serial, name, key, version, workload, notAfter, reasonCode }) => {
    return [serial, name, `${key}#${version}`, workload, notAfter, reasonCode];
  });
  return rows.length === 0 ? '' : table(['SERIAL', 'NAME', 'ISSUER', 'WORKLOAD', 'EXPIRES', 'REVOKED'], rows);
}

/** Returns the certificates in a file, except the CA certificates of their chain. Reports each skipped block. */
async function certificatesToRevoke(context: CliContext, file: string): Promise<Uint8Array[]> {
  const items = derItems(await readFileBytes(context, file, MAX_FILE_BYTES), file);
  const none = `${printable(file)} is not a PEM or DER certificate`;
  const blocks = items.map(({ label, der }) => {
    try {
      return label?.endsWith('CERTIFICATE') === false ? undefined : new X509Certificate(der);
    } catch (cause) {
      throw new CliError(EXIT.usage, none, { cause });
    }
  });
  const all = blocks.filter((block) => block !== undefined);
  const [first] = all;
  if (first === undefined) throw new CliError(EXIT.usage, none);
  // Revocation is permanent, so a CA is revoked only from a file that starts with it and holds nothing that it could have issued.
  const isIssuer = (ca: X509Certificate) => all.some((one) => !one.raw.equals(ca.raw) && one.checkIssued(ca));
  if (first.ca && (isIssuer(first) || all.some(({ ca }) => !ca)))
    throw new CliError(
      EXIT.usage,
      `${printable(file)} starts with a CA certificate, so the certificate to revoke is ambiguous`,
      {
        advice: 'put the certificate to revoke first or in a file of its own, or name it with --serial',
      },
    );
  const chosen = all.filter(
    (one) => !one.ca || (first.ca && (one === first || !(isIssuer(one) || one.checkIssued(one)))),
  );
  for (const [i, block] of blocks.entries()) {
    if (block !== undefined && chosen.includes(block)) continue;
    const what = block === undefined ? items[i]!.label : `CA certificate ${block.serialNumber}`;
    await write(context.stderr, `${printable(file)}: skipped block ${i + 1} (${what})\n`);
  }
  return [...new Map(chosen.map(({ fingerprint256, raw }) => [fingerprint256, raw])).values()];
}

function chunks<T>(items: readonly T[], size: number): T[][] {
  return [...Map.groupBy(items, (_item, i) => Math.floor(i / size)).values()];
}
