/** Defines `lastmile sign-certificate`, which issues a certificate under one of the policy's certificate profiles. */

import { type Command, InvalidArgumentError } from 'commander';
import { decodePem } from '../../base/decode.ts';
import type { CertificateApplicant } from '../../client/client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { derItems } from '../../evidence/shared/der-items.ts';
import { repeatable, seconds } from '../input/arguments.ts';
import { readFileBytes } from '../input/files.ts';
import { ALGORITHM, KEY_VERSION, selectedKey } from '../input/key-options.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../input/request-options.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';

interface Attribute {
  readonly type: string;
  readonly value: string;
}

const MAX_INPUT_BYTES = 32 * 1024;

const SAN = repeatable('subject alternative name, when there is no CSR (repeatable)');

const OPTIONS = {
  '--profile <id>': { help: "ID of a profile in the policy's `certificateProfiles`", required: true },
  '--lifetime <duration>': { help: "validity period, such as 24h (default: the profile's)", parse: seconds },
  '--public-key <file>': 'certify this public key (SubjectPublicKeyInfo, PEM or DER) instead of a CSR',
  '--self': 'issue a self-signed certificate for the signing key instead of using a CSR',
  '--kid <kid>': 'with --self: the public key to certify, if the key differs per token',
  '--subject <type=value>': {
    help: 'subject attribute, such as CN=api, when there is no CSR (repeatable)',
    parse: attribute,
    default: [],
  },
  '--dns <name>': SAN,
  '--uri <uri>': SAN,
  '--email <address>': SAN,
  '--ip <address>': SAN,
  ...ALGORITHM,
  ...KEY_VERSION,
  '--out <file>': 'output file for the PEM certificate (default: standard output)',
  ...KEY_USE_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

export function addSignCertificate(program: Command, context: CliContext): void {
  commandsOf(program, context)('sign-certificate', {
    description:
      "Issue an X.509 certificate from a CSR, under one of the policy's certificate profiles. Some profiles also accept a bare --public-key with names, or a self-signed certificate with --self.",
    arguments: {
      '<key>': 'key name of the issuer, such as ca/workloads',
      '[csr]': 'CSR file (PKCS#10, PEM or DER)',
    },
    options: OPTIONS,
    examples: [
      'lastmile sign-certificate payments/ca --self --profile root --subject CN=payments-ca --as payments --out ca.pem',
    ],
    notes:
      'After you add a certificate profile with ca.pem as its issuer to the policy, and name it in the rule:\n  lastmile sign-certificate payments/ca api.csr --profile web-server --as payments --out api.pem',
    connection: WORKLOAD,
    prepare: async ({ args: { key, csr }, flags }) => ({
      ...selectedKey(key, flags),
      ...(flags.lifetime === undefined ? {} : { lifetimeSeconds: flags.lifetime }),
      profile: flags.profile,
      ...(await applicantOf(context, csr, flags)),
    }),
    run: (client, { flags, prepared }) =>
      callWithApproval(context, flags, (options) => client.signCertificate(prepared, options)),
    data: ({ pem }) => Buffer.from(pem),
    json: (signed, { args: { key } }) => ({ key, ...signed }),
  });
}

async function applicantOf(
  context: CliContext,
  csr: string | undefined,
  flags: Flags,
): Promise<CertificateApplicant> {
  const given = [csr !== undefined, flags.publicKey !== undefined, flags.self === true].filter(Boolean);
  if (given.length !== 1) {
    throw new CliError(EXIT.usage, 'give one of: a CSR, --public-key FILE, --self');
  }
  if (flags.kid !== undefined && flags.self !== true)
    throw new CliError(EXIT.usage, '--kid selects the key to self-sign, so it requires --self');
  const { subject, dns, uri, email, ip } = flags;
  if (csr !== undefined) {
    if ([subject, dns, uri, email, ip].some((list) => list.length > 0)) {
      throw new CliError(EXIT.usage, 'name options cannot be used with a CSR, which contains its own names', {
        advice: 'add the names to the CSR, for example with `openssl req -addext subjectAltName=…`',
      });
    }
    return { csr: await pemOrDer(context, csr, 'CERTIFICATE REQUEST') };
  }
  return {
    publicKey:
      flags.publicKey === undefined ? 'self' : await pemOrDer(context, flags.publicKey, 'PUBLIC KEY'),
    subject,
    dnsNames: dns,
    uris: uri,
    emailAddresses: email,
    ipAddresses: ip,
    ...(flags.kid === undefined ? {} : { kid: flags.kid }),
  };
}

/** Reads a CSR or a public key. In DER, both start with the SEQUENCE tag (0x30), which a PEM block never does. */
async function pemOrDer(context: CliContext, file: string, label: string): Promise<Uint8Array | string> {
  const content = await readFileBytes(context, file, MAX_INPUT_BYTES);
  if (content[0] === 0x30) return content;
  const { length } = derItems(content, file).filter((item) => item.label?.endsWith(label));
  if (length > 1)
    throw new CliError(
      EXIT.usage,
      `${file} has ${length} ${label} blocks, but the command issues only one certificate`,
      {
        advice: 'save each block in a file of its own',
      },
    );
  return decodePem(content, file).replaceAll(/^[ \t]*#.*/gm, '');
}

function attribute(text: string, previous: readonly Attribute[]): Attribute[] {
  const at = text.indexOf('=');
  if (at < 1) throw new InvalidArgumentError('Write it as CN=value.');
  return [...previous, { type: text.slice(0, at), value: text.slice(at + 1) }];
}
