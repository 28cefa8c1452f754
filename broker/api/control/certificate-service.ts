/** Implements the Admin RPCs that create issuer CSRs and list and revoke issued certificates. */

import { randomUUID } from 'node:crypto';
import type { PolicySet } from '../../../policy/decision.ts';
import { BOUNDS } from '../../audit/entry/entry-format.ts';
import { DEFAULT_LIMIT, MAX_LIMIT } from '../../audit/query/queries.ts';
import { Failure } from '../../common/errors/failure.ts';
import { expiryTime, type ScheduleClock } from '../../common/schedule-clock.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { Certificates } from '../../keyuse/certificates/certificates.ts';
import { invalid } from '../../keyuse/typed/invalid.ts';
import type { CertificateSelection__Output } from '../../proto/gen/lastmile/v1/CertificateSelection.ts';
import type { RevokeCertificatesRequest__Output } from '../../proto/gen/lastmile/v1/RevokeCertificatesRequest.ts';
import { MAX_REVOKED, REASON_CODES } from '../../proto/revocation.ts';
import type {
  CertificateFilter,
  CertificateRow,
  Revocation,
  RevokedCertificate,
} from '../../state/tables/certificate-rows.ts';
import { loadCertificateCode } from '../wire/certificate-code.ts';
import { normalizeTimestamp, requireExactNames } from './filter-values.ts';
import { truncateForAudit } from './free-text.ts';
import { type OperatorMethods, type OperatorMethodsServices, requireReason } from './operator-methods.ts';

/** The size limit of an entry's `detail`, minus space for the operator's reason. */
const MAX_REVOCATION_BYTES = BOUNDS.detail - 2048;
const MAX_CRL_WAIT_MS = 30_000;
const REASON_NAMES = new Map([...REASON_CODES].map(([name, code]) => [code, name]));

type Crls = ReturnType<Certificates['crls']>;
type Named = Pick<CertificateRow, 'authorityKeyId' | 'name'>;

export interface CertificateServices extends Pick<OperatorMethodsServices, 'keyUse' | 'writes'> {
  readonly policy: () => PolicySet;
  readonly catalog: KeyCatalog;
  readonly certificates: Pick<
    Certificates,
    'store' | 'unstored' | 'status' | 'keys' | 'refreshWithin' | 'crls' | 'settled'
  >;
  readonly clock: Pick<ScheduleClock, 'now' | 'outvotedByMs'>;
  /** The SPIFFE ID below which `people_ca` names logins. */
  readonly peoplePrefix: () => string | undefined;
}

export function serveCertificates(
  { serve, auditRead, change, position }: OperatorMethods,
  services: CertificateServices,
): void {
  const { catalog, keyUse, policy, certificates, clock } = services;

  serve('Admin', 'CreateCsr', async (request, permission) => {
    const { key, version } = request;
    const { issuerCsrs } = await loadCertificateCode();
    const { value, leafIndex } = await change(
      permission,
      { version },
      () =>
        issuerCsrs(
          { sign: (csr) => keyUse.ownSigning.sign(csr, permission.recheck) },
          policy().certificateProfiles,
          catalog.versions(key),
          version,
          request,
          policy().keyTerms(key)?.rotation.needs === 'certificate',
        ),
      { key: truncateForAudit(key) },
    );
    return { ...value, log: position(leafIndex) };
  });

  serve('Admin', 'ListCertificates', async (request, permission) => {
    if (request.limit > MAX_LIMIT)
      throw invalid(`limit must be at most ${MAX_LIMIT}: set before to fetch the next page`);
    const filter = { ...filterOf(services, request.selection), isRevoked: request.revoked || undefined };
    await auditRead(permission, filter);
    await certificates.settled();
    const { rows, continueBefore } = await pageOf(
      services,
      filter,
      request.before,
      request.limit || DEFAULT_LIMIT,
    );
    return {
      certificates: rows.map(describe),
      total: await certificates.store.count(filter),
      continueBefore,
    };
  });

  serve('Admin', 'RevokeCertificates', async (request, permission, call) => {
    requireReason(request.reason);
    const reasonCode = REASON_CODES.get(request.reasonCode || 'unspecified');
    if (reasonCode === undefined)
      throw invalid(`reason_code must be one of ${[...REASON_CODES.keys()].join(', ')}`);
    await certificates.settled();
    const { rows, adopted, selection, ...page } = await toRevoke(services, request);
    const found = [...rows, ...adopted.map((one) => ({ ...one, revokedAt: 0, reasonCode: 0 }))];
    const fresh = found.filter(({ revokedAt }) => revokedAt === 0);
    if (request.dryRun || fresh.length === 0) {
      await auditRead(permission, { why: request.reason, dryRun: request.dryRun, found: found.length });
    }
    const withCrls = async (crls: Crls) => {
      if (page.continueBefore !== 0) return { crls };
      const requested = selection === undefined ? [found] : pagesOf(services, selection);
      return { crls, withoutCrl: await countWithoutCrl(requested, crls, services.peoplePrefix()) };
    };
    if (request.dryRun) {
      return {
        ...page,
        certificates: found.map(describe),
        revoked: fresh.length,
        ...(await withCrls(certificates.crls())),
      };
    }

    // Some verifiers ignore a revocation until its date.
    const at = expiryTime(clock);
    const byKey = [...Map.groupBy(fresh, ({ authorityKeyId }) => authorityKeyId)];
    const serials = Object.fromEntries(
      byKey.map(([keyId, ofKey]) => [keyId, ofKey.map(({ serial }) => serial)]),
    );
    const revocation = { at, reasonCode, serials, adopted };
    // The audit log would drop an oversized detail, and recovery from a backup could then not replay the revocation.
    if (Buffer.byteLength(JSON.stringify(revocation)) > MAX_REVOCATION_BYTES)
      throw invalid(
        'the revocation is too large for one audit entry: select fewer certificates, or a single issuer',
      );
    // Wait for at most half of the remaining time, so the caller learns of the revocation even if CRL publication
    // stalls.
    const publish = (): Promise<boolean> =>
      certificates.refreshWithin(
        Math.max(0, Math.min(MAX_CRL_WAIT_MS, (call.answerBy - performance.now()) / 2)),
      );
    const revoked = fresh.map((one) => ({ ...one, revokedAt: at, reasonCode }));
    const done =
      fresh.length === 0
        ? undefined
        : await change(
            permission,
            { why: request.reason, revocation },
            () => revoke(services, revocation, revoked),
            {
              isRestrictive: true,
            },
          ).catch(async (error: unknown) => {
            if (error instanceof Failure && error.performed === 'yes') await publish();
            throw error;
          });
    const isPublished = page.continueBefore === 0 && (await publish());
    const crls = certificates.crls().map((crl) => (isPublished ? crl : asPending(crl)));
    return {
      ...page,
      certificates: found.map((one) =>
        describe(one.revokedAt > 0 ? one : { ...one, revokedAt: at, reasonCode }),
      ),
      revoked: done?.value ?? 0,
      ...(await withCrls(crls)),
      log: done && position(done.leafIndex),
    };
  });
}

function asPending(crl: Crls[number]): Crls[number] {
  if (crl.problem !== '') return crl;
  return { ...crl, problem: `the next CRL of ${crl.key}#${crl.version} may not be served yet` };
}

/** A CRL with a problem counts as present, because the response reports that problem. */
async function countWithoutCrl(
  pages: Iterable<readonly Named[]> | AsyncIterable<readonly Named[]>,
  crls: Crls,
  peoplePrefix: string | undefined,
): Promise<number> {
  const present = crls.filter(({ number, problem }) => number > 0 || problem !== '');
  const issuers = new Set(present.map(({ authorityKeyId }) => authorityKeyId));
  const isLogin = (name: string): boolean =>
    peoplePrefix !== undefined && name.startsWith(`URI:${peoplePrefix}/`);
  let count = 0;
  for await (const page of pages) {
    count += page.filter(({ authorityKeyId, name }) => !issuers.has(authorityKeyId) && !isLogin(name)).length;
  }
  return count;
}

async function* pagesOf(
  services: CertificateServices,
  filter: CertificateFilter,
): AsyncGenerator<readonly CertificateRow[]> {
  let before = 0;
  do {
    const page = await pageOf(services, filter, before, MAX_LIMIT);
    yield page.rows;
    before = page.continueBefore;
  } while (before !== 0);
}

/** @returns the number of newly revoked certificates */
async function revoke(
  { certificates, writes }: CertificateServices,
  revocation: Revocation,
  revoked: readonly RevokedCertificate[],
): Promise<number> {
  let count = 0;
  let unsent: Failure | undefined;
  await writes.restrict({
    about: `revocation ${randomUUID()}`,
    outcome: 'the certificates are revoked',
    apply: () => {
      certificates.unstored.add(revoked);
      certificates.status?.revoke(revocation);
    },
    write: async () => {
      try {
        count = await certificates.store.revoke(revocation);
      } catch (error) {
        if (!(error instanceof Failure && error.reason === 'STATE_UNAVAILABLE')) throw error;
        unsent = error;
      }
      certificates.unstored.delete(revoked);
    },
  });
  if (unsent === undefined) return count;
  throw new Failure(
    unsent.reason,
    'the CRLs cannot be updated without the shared database: this broker keeps the revocation and sends it when the database is available',
    { performed: 'unknown', cause: unsent },
  );
}

async function toRevoke(services: CertificateServices, request: RevokeCertificatesRequest__Output) {
  const { certificates, policy } = services;
  const filter = filterOf(services, request.selection);
  const isSelected = (filter.workload ?? filter.credential ?? filter.key) !== undefined;
  const ways = [isSelected, request.serials.length > 0, request.certificates.length > 0].filter(Boolean);
  if (ways.length !== 1 || (filter.since !== undefined && !isSelected))
    throw invalid(
      'either name certificates, or select them by workload, credential or issuer (optionally since a time)',
    );
  if (isSelected) {
    const page = await pageOf(services, { ...filter, isRevoked: false }, request.before, MAX_REVOKED.serials);
    return { ...page, selection: filter, adopted: [], unknown: [] };
  }
  for (const what of ['serials', 'certificates'] as const)
    if (request[what].length > MAX_REVOKED[what])
      throw invalid(`one call accepts at most ${MAX_REVOKED[what]} ${what}`);
  const { findCertificates } = await loadCertificateCode();
  const issuers = await certificates.keys.of(policy().certificateProfiles);
  return {
    ...(await findCertificates(certificates.store, issuers, request, filter.liveAt)),
    selection: undefined,
    continueBefore: 0,
  };
}

async function pageOf(
  { certificates }: CertificateServices,
  filter: CertificateFilter,
  before: number,
  limit: number,
) {
  const rows = await certificates.store.select({ ...filter, before: before || undefined }, limit + 1);
  return { rows: rows.slice(0, limit), continueBefore: rows.length > limit ? rows[limit - 1]!.change : 0 };
}

function filterOf(
  { catalog, clock }: CertificateServices,
  selection: CertificateSelection__Output | null,
): CertificateFilter {
  const { workload = '', credential = '', key = '', version = 0, since = '' } = selection ?? {};
  requireExactNames({ workload, credential, key });
  const isThere =
    version === 0 ? key === '' || catalog.versions(key).length > 0 : catalog.find(key, version) !== undefined;
  if (!isThere) throw invalid('there is no such key, or no such version of it');
  return {
    liveAt: expiryTime(clock),
    workload: workload || undefined,
    credential: credential || undefined,
    key: key || undefined,
    version: version || undefined,
    since: since === '' ? undefined : Date.parse(normalizeTimestamp(since)),
  };
}

function describe({ issuedAt, notAfter, revokedAt, reasonCode, ...row }: Omit<CertificateRow, 'change'>) {
  const at = (time: number): string => new Date(time).toISOString();
  const revoked =
    revokedAt === 0 ? {} : { revokedAt: at(revokedAt), reasonCode: REASON_NAMES.get(reasonCode) };
  const { issuerName: _issuerName, notBefore: _notBefore, ...sent } = row;
  return { ...sent, issuedAt: at(issuedAt), notAfter: at(notAfter), ...revoked };
}
