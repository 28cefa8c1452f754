/** Implements the typed signing RPCs for JWTs, X.509 and SSH certificates, and DSSE envelopes. */

import type { JwtNotBefore } from '../../../policy/decision.ts';
import { parseSshCertificate } from '../../../policy/load/ssh-key.ts';
import { isProfileFor } from '../../../policy/tenant.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import { originText } from '../../identity/origin.ts';
import type { PlannedCertificate } from '../../identity/x509/needs-origin.ts';
import type { CertificateProfile } from '../../keyuse/certificates/issuance/certificate-profile.ts';
import type { Applicant } from '../../keyuse/certificates/issuance/sign-certificate.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import { dsseRequest } from '../../keyuse/typed/sign-dsse.ts';
import { jwtRequest } from '../../keyuse/typed/sign-jwt.ts';
import { sshCertificateRequest } from '../../keyuse/typed/sign-ssh-certificate.ts';
import type { TypedRequest } from '../../keyuse/typed-request.ts';
import type { SignCertificateRequest__Output } from '../../proto/gen/lastmile/v1/SignCertificateRequest.ts';
import { loadCertificateCode } from '../wire/certificate-code.ts';
import type { Handler } from '../wire/handler.ts';
import type { KeyUse } from './key-use.ts';
import { operationHandler } from './operation-handler.ts';

export interface TypedSources {
  readonly profileOf: (id: string) => CertificateProfile | undefined;
  /** Returns the rules' default for `nbf` when the request does not set it. */
  readonly notBeforeOf: (spiffeId: string, key: string, subject?: string) => JwtNotBefore;
  /** Returns Unix time in milliseconds. */
  readonly now: () => number;
}

export interface TypedKeyUse extends Pick<KeyUse, 'once'> {
  readonly needsOrigin?: ((planned: PlannedCertificate) => boolean) | undefined;
  readonly typedSigning: Pick<KeyUse['typedSigning'], 'sign' | 'refuse' | 'mayRequest'>;
}

export function typedHandlers(
  keyUse: TypedKeyUse,
  sources: TypedSources,
  log: (leafIndex: number) => { readonly origin: string; readonly leafIndex: number },
): Readonly<Record<'SignJwt' | 'SignCertificate' | 'SignDsse' | 'SignSshCertificate', Handler>> {
  /** Returns the request's time. A retry uses the time of its first attempt. */
  const momentOf = (call: Call): number => call.request?.at ?? sources.now();

  return {
    SignJwt: operationHandler(
      keyUse,
      'SignJwt',
      (caller, call, request) =>
        buildAndSign(caller, call, 'sign-jwt', request, () =>
          jwtRequest(
            request,
            momentOf(call),
            sources.notBeforeOf(caller.identity.spiffeId.id, request.key, actsFor(caller.identity)),
          ),
        ),
      (done) => ({
        jwt: Buffer.from(done.result).toString('ascii'),
        version: done.version,
        log: log(done.leafIndex),
      }),
    ),
    SignCertificate: operationHandler(
      keyUse,
      'SignCertificate',
      (caller, call, request) => {
        const { key, version, algorithm, profile, lifetimeSeconds } = request;
        return buildAndSign(caller, call, 'sign-certificate', request, async () => {
          const { certificateRequest, isProfileEquivalent } = await loadCertificateCode();
          const activeProfile = (): CertificateProfile | undefined => {
            const found = sources.profileOf(profile);
            return found !== undefined && isProfileFor(found, key) ? found : undefined;
          };
          const made = activeProfile();
          // Rules check only the request. The certificate profile supplies the rest and may change meanwhile.
          const isContentCurrent = (publicKeys: readonly Uint8Array[]): boolean =>
            isProfileEquivalent(publicKeys, made, activeProfile());
          const at = (moment: number): TypedRequest => ({
            ...certificateRequest(
              // Copy field by field: a decoded message keeps its defaults on the prototype, which a spread omits.
              { key, version, algorithm, profile, lifetimeSeconds, applicant: applicantOf(request) },
              made,
              moment,
              (planned) => (keyUse.needsOrigin?.(planned) ? originText(caller.identity) : undefined),
            ),
            isContentCurrent,
            rebuildAt: at,
          });
          return at(momentOf(call));
        });
      },
      (done) => ({
        certificate: done.result,
        version: done.version,
        log: log(done.leafIndex),
      }),
    ),
    SignDsse: operationHandler(
      keyUse,
      'SignDsse',
      (caller, call, request) => buildAndSign(caller, call, 'sign-dsse', request, () => dsseRequest(request)),
      (done) => ({ envelope: done.result, version: done.version, log: log(done.leafIndex) }),
    ),
    SignSshCertificate: operationHandler(
      keyUse,
      'SignSshCertificate',
      (caller, call, request) =>
        buildAndSign(caller, call, 'sign-ssh-certificate', request, () =>
          sshCertificateRequest(request, caller.identity.spiffeId.id, momentOf(call)),
        ),
      (done) => {
        const certificate = Buffer.from(done.result).toString('ascii');
        const serial = String(parseSshCertificate(certificate).serial);
        return { certificate, serial, version: done.version, log: log(done.leafIndex) };
      },
    ),
  };

  /** A failure to build the request is audited before it is returned, like any other key use denial. */
  async function buildAndSign(
    caller: Caller,
    call: Call,
    operation: TypedRequest['operation'],
    request: { readonly key: string; readonly algorithm: string },
    make: () => TypedRequest | Promise<TypedRequest>,
  ): ReturnType<KeyUse['typedSigning']['sign']> {
    const { key, algorithm } = request;
    const asked = { operation, key, algorithm };
    if (!keyUse.typedSigning.mayRequest(caller, operation, key)) {
      return keyUse.typedSigning.refuse(caller, call, asked, denied());
    }
    let typed: TypedRequest;
    try {
      typed = await make();
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      return keyUse.typedSigning.refuse(caller, call, asked, error);
    }
    return keyUse.typedSigning.sign(caller, call, typed);
  }
}

function applicantOf(request: SignCertificateRequest__Output): Applicant | undefined {
  // In protobufjs, unset oneof members are not own properties.
  if (Object.hasOwn(request, 'csr')) return { kind: 'csr', der: request.csr! };
  const { publicKey } = request;
  if (publicKey === undefined || publicKey === null) return undefined;
  return {
    kind: 'public-key',
    spki: publicKey.spki,
    kid: publicKey.kid,
    subject: publicKey.subject,
    names: {
      dns: publicKey.dnsNames,
      uri: publicKey.uris,
      email: publicKey.emailAddresses,
      ip: publicKey.ipAddresses,
    },
  };
}
