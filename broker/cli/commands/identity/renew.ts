/** Implements `lastmile identity renew`, which a service's host runs every day. */

import { createPublicKey, type KeyObject, X509Certificate } from 'node:crypto';
import { commandName } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import { openTransport } from '../../../client/identity/open.ts';
import { LastmileError, type LastmileReason } from '../../../client/transport/errors.ts';
import { loadSvid, type SvidFiles } from '../../../client/transport/svid.ts';
import type { ConnectOptions } from '../../../client/transport/transport.ts';
import { unaryMethod } from '../../../client/unary-method.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { isPemText } from '../../../common/text/secret-path.ts';
import type { RenewCertificateRequest } from '../../../proto/gen/lastmile/v1/RenewCertificateRequest.ts';
import type { RenewCertificateResponse__Output as Renewal } from '../../../proto/gen/lastmile/v1/RenewCertificateResponse.ts';
import { renewalSigningInput, signWithKey } from '../../../proto/key-signature.ts';
import type { Answer } from '../../runner/answer.ts';
import { type ConnectionFlags, connectOptions, selectedProfile } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { adviseOn } from '../../shared/failure.ts';
import { fields } from '../../shared/output.ts';
import { readCertificate, spiffeIdIn } from '../ca/authority/identity-files.ts';
import { CertificateStore } from './certificate-store.ts';
import { actAsOwner } from './file-owner.ts';
import { trustedRoots, updateBundle } from './trust-bundle.ts';

const RENEW = {
  ...unaryMethod<RenewCertificateRequest, Renewal>('Attestation', 'RenewCertificate'),
  // A repeat with the same key changes nothing, so a lost response is retried.
  isReadOnly: true,
};

const GUIDE = 'docs/guides/renew-automatically.md';
const START_AGAIN = `this certificate cannot be renewed: ask an operator for one with a new key (${GUIDE}#start-again)`;
const ADVICE: { readonly [reason in LastmileReason]?: string } = {
  SVID_EXPIRED: START_AGAIN,
  SVID_UNTRUSTED: START_AGAIN,
  POLICY_DENIED: `an operator turns renewal on with ${commandName('ca auto-renew')}; see ${GUIDE}`,
  EVIDENCE_REPLAYED: `a copy of these files has renewed the certificate: tell your security team, who find the next steps with ${commandName('findings list')}`,
  BROKER_UNREACHABLE: 'check `target` in the profile, and repeat the command before the certificate expires',
};

export async function renewOwnCertificate(context: CliContext, flags: ConnectionFlags): Promise<Answer> {
  const options = connectOptions(context, flags, 'target');
  const files = renewableFiles(options);
  const paths = { certificate: files.certificateFile, key: files.keyFile };
  await loadSvid(files);
  using _owner = actAsOwner(selectedProfile(context, flags, 'target').file, paths);

  let bundleProblem: string | undefined;
  async function certify(next: KeyObject): Promise<string> {
    const { certificate, trustBundle } = await requestRenewal(options, files, next);
    // The old certificate is superseded now, so the new one is installed even if this fails.
    const hasNewRoots = await updateBundle(context, flags.instance, files.trustBundleFile, trustBundle).catch(
      (error: unknown) => {
        bundleProblem = messageOf(error);
        return false;
      },
    );
    if (!hasNewRoots) return certificate;
    // The broker moves the line once this host has the new root. If this request fails, the next renewal moves it.
    const moved = await requestRenewal(options, files, next).catch(() => undefined);
    return moved?.certificate ?? certificate;
  }
  const changed = await new CertificateStore(paths).renew(certify, flags.timeout).catch(explain);

  return { ...report(paths.certificate, changed), verdict: () => requireStoredRoots(bundleProblem) };
}

function requireStoredRoots(bundleProblem: string | undefined): void {
  if (bundleProblem === undefined) return;
  throw new CliError(EXIT.incomplete, `cannot store the broker's changed roots: ${bundleProblem}`, {
    advice: "make `trustBundle` a file that this command can replace, or copy the broker's bundle by hand",
  });
}

function renewableFiles({ svid }: ConnectOptions): SvidFiles {
  if (svid === undefined || 'workloadApi' in svid) {
    throw new CliError(EXIT.usage, 'this profile has no certificate file: its platform renews its identity');
  }
  if (isPemText(svid.certificateFile) || isPemText(svid.keyFile)) {
    throw new CliError(EXIT.usage, 'running programs do not reload PEM text, so it cannot be renewed', {
      advice: 'save the certificate and the key as files, and name those in the profile',
    });
  }
  return svid;
}

/** Connects with the certificate alone. A profile's evidence is bound to the service's own use of it. */
async function requestRenewal(options: ConnectOptions, svid: SvidFiles, next: KeyObject): Promise<Renewal> {
  const { privateKey } = await loadSvid(svid);
  const old = readCertificate(svid.certificateFile);
  const publicKey = createPublicKey(next).export({ type: 'spki', format: 'der' });
  const signed = renewalSigningInput(old.raw, publicKey);
  const request = {
    publicKey,
    oldKeySignature: signWithKey(privateKey, signed),
    newKeySignature: signWithKey(next, signed),
    clientTimeMs: Date.now(),
    requireValidAtClientTime: true,
    trustedRoots: trustedRoots(svid.trustBundleFile),
  };
  const { evidence: _evidence, onBehalfOf: _subject, statements: _statements, ...plain } = options;
  const transport = await openTransport({ ...plain, statementSubject: undefined, proof: 'never' });
  try {
    const renewal = await transport.unary(RENEW, request, {});
    requireUsable(new X509Certificate(renewal.certificate), old, next);
    return renewal;
  } finally {
    transport.close();
  }
}

export function requireUsable(renewed: X509Certificate, old: X509Certificate, key: KeyObject): void {
  if (!renewed.checkPrivateKey(key) || spiffeIdIn(renewed) !== spiffeIdIn(old)) {
    throw new CliError(EXIT.failed, 'the broker certified another key or ID, so the old certificate stays');
  }
  const { validFromDate: from, validToDate: to } = renewed;
  if (from.getTime() <= Date.now() && Date.now() < to.getTime()) return;
  throw new CliError(
    EXIT.failed,
    `the new certificate is valid only from ${from.toISOString()} to ${to.toISOString()}, so the old one stays`,
    { advice: "correct this host's clock or the broker's, and repeat the command" },
  );
}

function explain(error: unknown): never {
  if (error instanceof LastmileError) throw adviseOn(error, ADVICE[error.reason]);
  if (!(error instanceof Error && 'syscall' in error)) throw error;
  throw new CliError(EXIT.failed, `cannot replace the profile's files: ${error.message}`, {
    advice: `check the free space, and that one user and group own the profile, its files and their directory (${GUIDE}#files); then repeat the command`,
    cause: error,
  });
}

function report(file: string, changed: boolean): Answer {
  const certificate = readCertificate(file);
  const spiffeId = spiffeIdIn(certificate);
  const expires = certificate.validToDate.toISOString();
  const text = fields([
    ['workload', spiffeId],
    ['certificate', changed ? `renewed ${file}` : `another process has just replaced ${file}`],
    ['valid until', expires],
  ]);
  return { json: { spiffeId, certificate: file, expires, changed }, text: () => text };
}
