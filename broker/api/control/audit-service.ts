/** Implements the Audit RPCs that return entries, evidence, checkpoints and proofs. */

import { isKeyName } from '../../../policy/names/key-name.ts';
import { compileScope } from '../../../policy/rule/scope.ts';
import { causeOfAuditError } from '../../audit/entry/audit-failure.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import type { HeadsHistory } from '../../audit/heads/heads-history.ts';
import { startFrom } from '../../audit/query/log-start.ts';
import type { EntryFilter, EntryPage } from '../../audit/reader/durable-entries.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { useTotals } from '../../audit/reader/use-totals.ts';
import { TlogError } from '../../audit/tlog/hash.ts';
import { parseSnapshotPath } from '../../audit/tlog/heads/snapshot.ts';
import { PRUNED } from '../../audit/tlog/pruned.ts';
import { UnreadableError } from '../../audit/tlog/published.ts';
import { EVIDENCE_ENTRY, type EvidenceStore } from '../../audit/write/evidence-store.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { withCallSignal } from '../wire/call-signal.ts';
import { normalizeTimestamp } from './filter-values.ts';
import { formerMembersOf, type OtherMemberServices } from './final-log-service.ts';
import { truncateForAudit } from './free-text.ts';
import type { OperatorMethods } from './operator-methods.ts';

interface PublishedLog extends Pick<LogReader, 'history'> {
  readonly size: number;
  readonly keyLists: readonly string[];
  queryPage(filter: EntryFilter, signal: AbortSignal, maxBundles?: number): Promise<EntryPage>;
  getEntry(leafIndex: number): Promise<Uint8Array | undefined>;
  getReceipt(leafIndex: number): Promise<string | undefined>;
  witnessedCheckpoint(): Promise<{ readonly note: string }>;
  getCheckpoint(): Promise<{ readonly note: string } | undefined>;
  getProof(
    of: { leafIndex: number } | { fromSize: number },
    treeSize: number,
  ): Promise<{ readonly hashes: readonly Uint8Array[]; readonly treeSize: number }>;
  readPublished(path: string): Promise<Uint8Array | undefined>;
}

export interface AuditServices extends OtherMemberServices {
  readonly reader: PublishedLog;
  readonly heads: { commit(): Promise<unknown>; readonly history: Pick<HeadsHistory, 'readSnapshot'> };
  readonly evidence: Pick<EvidenceStore, 'read'>;
  readonly catalog: KeyCatalog;
  /** Returns the C2SP vkeys of the current signing keys. */
  readonly verifierKeys: () => readonly string[];
}

/** Entries are limited to the scope of the caller's role, and each read of entries is audited first. */
export function serveAudit({ serve, auditRead }: OperatorMethods, services: AuditServices): void {
  serve('Audit', 'CountUses', async (request, permission, call) => {
    const { key, version } = request;
    const { scope } = permission.decision;
    // A mistyped name must not look like an unused key. A scoped role must not learn which keys exist.
    if (
      !isKeyName(key) ||
      version === 0 ||
      (scope === undefined && services.catalog.find(key, version) === undefined)
    )
      throw new Failure('REQUEST_INVALID', `the key does not exist or has no version ${version}`);
    const since = request.since === '' ? undefined : normalizeTimestamp(request.since);
    await auditRead(permission, { key, version });
    const query = {
      key,
      version,
      since,
      before: request.before || undefined,
      isVisible: compileScope(scope),
    };
    const halfTime = (performance.now() + call.answerBy) / 2;
    const {
      totals,
      continueBefore = 0,
      creationLeaf,
    } = await withCallSignal(call, (signal) => useTotals(services.reader, query, halfTime, signal));
    const start =
      continueBefore > 0 ? undefined : startFrom(await services.reader.history.start(), creationLeaf);
    const otherOrigins = services.otherOrigins();
    const formerMembers = await formerMembersOf(services);
    return { totals, continueBefore, scoped: scope !== undefined, start, otherOrigins, formerMembers };
  });
  serve('Audit', 'GetEntry', async ({ leafIndex }, permission) => {
    await auditRead(permission, { leaf: leafIndex });
    const entry = await services.reader.getEntry(leafIndex);
    const inScope = compileScope(permission.decision.scope);
    if (entry === undefined || !inScope(JSON.parse(Buffer.from(entry).toString('utf8')))) {
      throw new Failure('REQUEST_INVALID', 'there is no such entry in your scope');
    }
    const receipt = await services.reader.getReceipt(leafIndex);
    return { entry: { leafIndex, entry }, receipt: receipt ?? '' };
  });
  serve('Audit', 'GetEvidence', async ({ digest }, permission, call) => {
    if (!/^[0-9a-f]{64}$/.test(digest))
      throw new Failure('REQUEST_INVALID', 'digest must be a SHA-256 in 64 lower-case hex digits');
    await auditRead(permission, { evidence: digest });
    // Scan the whole log, because a truncated scan would look like missing evidence.
    const filter = {
      ...EVIDENCE_ENTRY,
      credential: digest,
      limit: 1,
      isVisible: compileScope(permission.decision.scope),
    };
    const { entries } = await withCallSignal(call, (signal) =>
      services.reader.queryPage(filter, signal, Number.POSITIVE_INFINITY),
    );
    if (entries[0] === undefined)
      throw new Failure(
        'REQUEST_INVALID',
        'there is no evidence with that digest in your scope: the broker keeps evidence from attestations, but not X.509-SVIDs used without a credential',
      );
    const { leafIndex, entry } = entries[0];
    const content = await services.evidence.read(entry).catch((cause: unknown) => {
      throw cause instanceof AuditError
        ? new Failure(cause.reason, cause.message, { because: causeOfAuditError(cause), cause })
        : cause;
    });
    return { kind: entry.detail?.['kind'], content, leafIndex, workload: entry.subject };
  });
  serve('Audit', 'GetCheckpoint', async (request, permission) => {
    const fresh = request.fresh || request.commitHeads;
    if (request.commitHeads) {
      await auditRead(permission, { commitHeads: true });
      await services.heads.commit();
    }
    const checkpoint = await (fresh
      ? services.reader.witnessedCheckpoint()
      : services.reader.getCheckpoint());
    if (checkpoint === undefined)
      throw new AuditError('KEY_UNUSABLE', 'the audit log has no signed checkpoint yet');
    const verifierKeys = services.verifierKeys();
    return {
      checkpoint: checkpoint.note,
      verifierKey: verifierKeys[0] ?? '',
      verifierKeys,
      keyLists: services.reader.keyLists,
    };
  });
  serve('Audit', 'GetProof', async (request) => {
    const of =
      request.proof === 'fromSize'
        ? { fromSize: request.fromSize ?? 0 }
        : { leafIndex: request.leafIndex ?? 0 };
    try {
      const proof = await services.reader.getProof(of, request.treeSize);
      return { hashes: proof.hashes, treeSize: proof.treeSize };
    } catch (cause) {
      if (cause instanceof TlogError) throw new Failure('REQUEST_INVALID', cause.message, { cause });
      throw cause;
    }
  });
  serve('Audit', 'ReadTile', async ({ path, offset, maxBytes }, permission) => {
    const snapshotSize = parseSnapshotPath(path);
    // Hashes may be public. Entry bundles and subject names need an unscoped role.
    const isPrivate = path.includes('entries') || path === PRUNED || snapshotSize !== undefined;
    if (isPrivate && permission.decision.scope !== undefined) {
      throw new Failure(
        'POLICY_DENIED',
        'your role has a scope: reading whole entry bundles needs an unscoped role',
        { because: 'role-scoped' },
      );
    }
    if (isPrivate) await auditRead(permission, { tile: truncateForAudit(path) });
    let content: Uint8Array | undefined;
    try {
      content = await (snapshotSize === undefined
        ? services.reader.readPublished(path)
        : services.heads.history.readSnapshot(snapshotSize));
    } catch (cause) {
      if (cause instanceof TlogError)
        throw new Failure('REQUEST_INVALID', 'path is not a valid tile path', { cause });
      if (!(cause instanceof AuditError)) throw cause;
      const metadata = cause.cause instanceof UnreadableError ? { unreadable: cause.cause.path } : {};
      throw new Failure(cause.reason, cause.message, { because: causeOfAuditError(cause), cause, metadata });
    }
    if (content === undefined) throw new Failure('REQUEST_INVALID', 'there is no such tile');
    const end = maxBytes === 0 ? content.length : Math.min(content.length, offset + maxBytes);
    return { content: content.subarray(offset, end), remaining: content.length - end };
  });
}
