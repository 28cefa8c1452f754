/**
 * Implements `lastmile restore`. A backup cannot prove that nothing was signed after it, so a restore never
 * continues its log, and starts a new one with a random origin.
 */

import { existsSync } from 'node:fs';
import { chmod, copyFile, mkdir, readFile, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { TREE_HEAD } from '../../audit/publish/publisher.ts';
import { copiedGapEntry } from '../../audit/query/accepted-gaps.ts';
import { recover } from '../../audit/recovery.ts';
import { newRestoredOrigin } from '../../audit/restored-origin.ts';
import { LOG_SUBJECT, openAuditLog, type Sequencer } from '../../audit/sequencer.ts';
import { parseTreeHead, type TreeHead } from '../../audit/tlog/checkpoint.ts';
import { TlogError } from '../../audit/tlog/hash.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { putApplicationId } from '../../common/fs/database-identity.ts';
import { createFile } from '../../common/fs/replace-file.ts';
import { statePath } from '../../common/state-files/names.ts';
import { readText } from '../../common/text/read-file.ts';
import { KeyCatalog } from '../../keys/key-catalog.ts';
import { verifierKeyOf } from '../../keys/log-key/log-signers.ts';
import { recordRestore } from '../../keys/unknown/restore-holds.ts';
import { isClusteredState } from '../../state/cluster/is-clustered.ts';
import { Replica } from '../../state/cluster/replica.ts';
import { STATE_IDS, StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { LogRows } from '../../state/tables/log-rows.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import { type LastmileConfig, loadConfig } from '../config/config.ts';
import { becomeServiceUser } from '../config/service-user.ts';
import { requireWritableData } from '../preconditions.ts';
import { freezeEntry } from '../recovery/freezes.ts';
import { holdSupersededPolicies, LoggedPolicies } from '../recovery/policies.ts';
import { RESTORE_ENTRY, requireOwnLog } from '../recovery/restored.ts';
import { sha256OfFile } from '../recovery/snapshots.ts';
import { BUNDLE_ENTRY } from '../reload/bundle-auditor.ts';
import { checkLogFormat, claimLogFormat } from '../upgrade/log-format.ts';
import { configureRetention } from '../wiring/retention.ts';
import { verifierKeysIn } from '../wiring/signed-log.ts';
import { carriedFiles } from './carried-files.ts';
import { type LogTransition, transitionToNewLog } from './log-transition.ts';
import { type Manifest, STATE_FILE } from './manifest.ts';
import { CheckpointedStorage, type OldLog } from './old-log.ts';
import type { RestoreOptions, RestoreReport } from './reports.ts';
import { restoreSealedPins } from './sealed-pins.ts';
import { withRestoreTarget } from './target.ts';
import { damagedBackupError, requireValidLog, verifyBackup } from './verify.ts';

const MAX_REASON_BYTES = 256;
/** Number of gaps listed in the audit entry. All gaps are counted. */
const MAX_LISTED_GAPS = 100;
const MAX_LISTED_VERSIONS = 200;

interface RestoreContext {
  readonly options: RestoreOptions;
  readonly config: LastmileConfig;
  readonly manifest: Manifest;
  readonly tree: TreeHead;
  readonly store: StateStore;
  /** The verifier keys of the backup's log, according to the restored state. */
  readonly verifierKeys: readonly string[];
}

/** Restores atomically, without modifying the backup. */
export async function restore(options: RestoreOptions): Promise<RestoreReport> {
  const { backup, reason, keepLog } = options;
  if (reason.trim() === '' || Buffer.byteLength(reason) > MAX_REASON_BYTES)
    throw new CliError(EXIT.usage, `--reason must give a reason of at most ${MAX_REASON_BYTES} bytes`);
  const config = loadConfig(options.configPath);
  becomeServiceUser(config, [backup]);
  requireWritableData(config);
  const { manifest, report } = await verifyBackup(backup, options.verifierKeys);
  if (report.signed === 'log' && options.state === undefined)
    throw new CliError(EXIT.unverified, 'the given key signed the log of this backup, but not its state', {
      advice:
        'this happens if the broker was stopped or the key was unavailable during the backup: if you trust where the backup was stored, omit --verifier-key',
    });
  const origin = newRestoredOrigin(manifest.origin);
  return await withRestoreTarget(config, keepLog ? 'kept' : { origin }, async () => {
    await copyState(options, config, manifest);
    await restoreSealedPins(config, backup, manifest);
    using opened = new DisposableStack();
    const store = opened.adopt(new StateStore(statePath(config.state, 'database')), (open) => open.close());
    const verifierKeys = verifierKeysIn(await catalogOf(store), {
      audit: { ...config.audit, origin: manifest.origin },
    });
    const restoring = {
      options,
      config,
      manifest,
      tree: await treeOf(join(backup, 'log')),
      store,
      verifierKeys,
    };
    const done = await (keepLog ? continueLog(restoring) : beginLog(restoring, origin));
    // A member gets the newer keys, and what happened to them, from its cluster.
    if (!isClusteredState(store)) await recordRestore(store, config.tokens);
    return done;
  });
}

async function copyState(
  { backup, state }: RestoreOptions,
  config: LastmileConfig,
  { files }: Manifest,
): Promise<void> {
  const file = statePath(config.state, 'database');
  if (state === undefined) {
    await copyFile(join(backup, STATE_FILE), file);
    await chmod(file, 0o600);
    // Hash the copy, because the backup may have been modified since it was verified.
    if ((await sha256OfFile(file)) !== files[STATE_FILE]?.sha256)
      throw damagedBackupError(`${STATE_FILE} has changed since it was verified`);
    await putApplicationId(file, STATE_IDS.live);
  } else {
    // Check first, because opening would create the database.
    await stat(statePath(state, 'database'));
    const survivor = new StateStore(statePath(state, 'database'), 'as it is');
    await survivor.copyTo(file).finally(() => survivor.close());
  }
  const from = state ?? join(backup, 'state');
  for (const path of await carriedFiles(new FileStorage(from))) {
    if (state === undefined && !(`state/${path}` in files)) continue;
    await mkdir(dirname(join(config.state, path)), { recursive: true, mode: 0o700 });
    await createFile(join(config.state, path), await readFile(join(from, path)));
  }
}

async function beginLog(restoreContext: RestoreContext, origin: string): Promise<RestoreReport> {
  const { options, config, store } = restoreContext;
  if (isClusteredState(store)) {
    if (config.cluster !== undefined)
      throw new CliError(
        EXIT.usage,
        'this backup is from a cluster member, and the other brokers may have newer state',
        {
          advice:
            'if one of them still has its state, join a new broker (docs/runbooks/broker-lost.md); if none does, remove `cluster` from lastmile.yaml and restore one standalone broker',
        },
      );
    new Replica(store).leave();
  }
  const old = await openOldLog(restoreContext);
  const at = new Date().toISOString();
  const succession = await transitionToNewLog(config, store, old, { origin, at });
  const { restricted, knownUntil, gaps } = succession;

  await claimLogFormat(config.audit.directory);
  const log = await openLog(config, origin);
  const { edge, checkpoint } = old.recovered.published;
  const lostIn = (states: RegExp): string[] =>
    restricted.lostVersions.flatMap((line) => states.exec(line)?.[1] ?? []).slice(0, MAX_LISTED_VERSIONS);
  const detail = {
    ...backupDetail(restoreContext),
    predecessor: {
      origin: old.origin,
      treeSize: edge.size,
      rootHash: edge.root().toBase64(),
      checkpoint: checkpoint?.note ?? '',
    },
    knownUntil,
    gaps: { count: gaps.length, first: gaps.slice(0, MAX_LISTED_GAPS) },
    from: (['state', 'log', 'entries'] as const).filter((source) => options[source] !== undefined),
    voidApprovals: restricted.voidApprovals,
    // Adopting one of these versions must not undo its restriction.
    lostCompromised: lostIn(/^(\S+) \(compromised/),
    lostDisabled: lostIn(/^(\S+) \((?:suspended|destroy-scheduled)/),
  };
  const drafts = [
    { ...RESTORE_ENTRY, subject: LOG_SUBJECT, decision: 'allow', detail } as const,
    ...initialEntries(store, succession),
    ...succession.acceptedGaps.map(copiedGapEntry),
  ];
  const [first] = await Promise.all(drafts.map((draft) => log.append(draft))).finally(() => log.close());
  // Record the new tree. Otherwise an empty log directory would make the broker start this origin a second time.
  const begun = await treeOf(config.audit.directory);
  new LogRows(store).putSignedTree(origin, begun.treeSize, begun.rootHash.toBase64());
  const [key] = (await catalogOf(store)).find(config.audit.key, 0)?.objects ?? [];
  const verifierKey = key === undefined ? '' : verifierKeyOf(origin, key);
  return {
    origin,
    leafIndex: first!.leafIndex,
    ...succession.policyFile,
    newLog: { predecessor: old.origin, verifierKey, knownUntil, gaps, ...restricted },
  };
}

/** Returns entries for the active policy, freezes and trust bundles, so that the new log is self-contained. */
function initialEntries(store: StateStore, { policy, bundles }: LogTransition): readonly EntryDraft[] {
  const own = { subject: LOG_SUBJECT, decision: 'allow', performed: 'yes' } as const;
  const drafts = [
    ...new FreezeRows(store).all().map(freezeEntry),
    ...[...bundles].map(
      ([credential, detail]): EntryDraft => ({ ...own, ...BUNDLE_ENTRY, credential, detail }),
    ),
  ];
  if (policy === undefined) return drafts;
  const detail = {
    before: '',
    after: policy.hash,
    rules: policy.rules,
    ...(policy.isGoverned ? { governed: true } : {}),
    ...(policy.lastingOverlaps === undefined ? {} : { lastingOverlaps: policy.lastingOverlaps }),
  };
  return [{ ...own, kind: 'policy', operation: 'activate', policy: policy.hash, detail }, ...drafts];
}

async function openOldLog({
  options,
  manifest: { origin },
  tree,
  store,
  verifierKeys,
}: RestoreContext): Promise<OldLog> {
  const directory = options.log ?? join(options.backup, 'log');
  const advice = 'name a complete copy of the same log that is newer than the backup, or omit --log';
  if (options.log !== undefined) {
    await checkLogFormat(directory);
    await requireValidLog(directory, advice, { verifierKeys: options.verifierKeys });
  }
  // A state that has moved to another log stores positions in that log, which do not apply to this one.
  if (
    options.state !== undefined &&
    (new LogRows(store).signedTree(origin) === undefined || new RestoreRows(store).hasEnded(origin))
  )
    throw new CliError(EXIT.usage, `the state in ${options.state} does not belong to the log ${origin}`, {
      advice: 'omit --state',
    });
  const isSignedAlone = options.verifierKeys !== undefined && options.log === undefined;
  const storage = isSignedAlone ? new CheckpointedStorage(directory) : new FileStorage(directory);
  const signedTree = isSignedAlone ? undefined : tree;
  try {
    const recovered = await recover({ storage, origin, verifierKeys, signedTree, isReadOnly: true });
    return { origin, storage, recovered, lines: options.entries };
  } catch (cause) {
    if (!(cause instanceof TlogError)) throw cause;
    throw new CliError(
      EXIT.unverified,
      `the log in ${directory} does not match the state: ${cause.message}`,
      {
        advice: options.log === undefined ? 'check that audit.key in lastmile.yaml has not changed' : advice,
        cause,
      },
    );
  }
}

/** Handles `--keep-log`, where only the state was lost. Startup replays the log into the restored state. */
async function continueLog(restoreContext: RestoreContext): Promise<RestoreReport> {
  const { config, manifest, tree, store, verifierKeys } = restoreContext;
  const { origin, directory } = config.audit;
  const refused = (what: string): CliError =>
    new CliError(EXIT.failed, `the log in ${directory} cannot be continued: ${what}`, {
      advice:
        'use a later backup of it, or start a new log: move the directory aside and pass its new path to --log instead of using --keep-log',
    });
  if (manifest.origin !== origin)
    throw refused(`audit.origin is ${origin}, but the backup is from ${manifest.origin}`);
  // Check first, because opening would create a new log.
  if (!existsSync(join(directory, TREE_HEAD)))
    throw new CliError(EXIT.usage, `${directory} contains no log to keep`, {
      advice: 'omit --keep-log',
    });
  requireOwnLog(directory);
  await checkLogFormat(directory);
  const log = await openLog(config, origin, { verifierKeys, signedTree: tree });
  try {
    if (log.failure !== undefined) throw refused(log.failure.message);
    configureRetention(log, config.audit.retention);
    const progress = new LogRows(store).leastProgress();
    const onGap = (end: number): void => {
      throw refused(
        `entry ${end - 1} is pruned and in no archive, and the backup's state has seen only ${progress}`,
      );
    };
    for await (const { leafIndex } of log.reader.read(progress, onGap))
      if (leafIndex >= log.reader.prunedBefore) break;
    const logged = await LoggedPolicies.read(log);
    const policyFile = await holdSupersededPolicies(config, store, {
      logged,
      active: logged.last,
      latest: logged.last,
    });
    const detail = backupDetail(restoreContext);
    const { leafIndex } = await log.append({
      kind: 'log',
      subject: LOG_SUBJECT,
      operation: 'state.restore',
      decision: 'allow',
      detail,
    });
    // A member's policy file has no effect anyway.
    return { origin, leafIndex, ...(config.cluster === undefined && policyFile) };
  } finally {
    await log.close();
  }
}

function backupDetail({ options, manifest, tree }: RestoreContext) {
  const stateSha256 = manifest.files[STATE_FILE]?.sha256 ?? '';
  return {
    why: options.reason,
    backup: { createdAt: manifest.createdAt, treeSize: tree.treeSize, stateSha256 },
  };
}

/** Opens the log without a signing key. The broker signs it at startup. */
function openLog(
  { audit, state }: LastmileConfig,
  origin: string,
  known: { readonly verifierKeys?: readonly string[]; readonly signedTree?: TreeHead } = {},
): Promise<Sequencer> {
  return openAuditLog({
    ...known,
    storage: new FileStorage(audit.directory),
    origin,
    indexPath: statePath(state, 'auditIndex'),
  });
}

function catalogOf(store: StateStore): Promise<KeyCatalog> {
  return KeyCatalog.open(portOf(KeyRows, store));
}

async function treeOf(directory: string): Promise<TreeHead> {
  return parseTreeHead(await readText(join(directory, TREE_HEAD)));
}
