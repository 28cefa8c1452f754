/** Implements `lastmile restore --discard-history`, which lets a broker go on without its lost data. It deletes nothing. */

import { mkdir } from 'node:fs/promises';
import { sumsOf } from '../../audit/publish/pruned-sums.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { statePath } from '../../common/state-files/names.ts';
import { createLog } from '../../common/telemetry/log.ts';
import { KeyCatalog } from '../../keys/key-catalog.ts';
import { recordRestore } from '../../keys/unknown/restore-holds.ts';
import { openState } from '../../state/open-state.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import { PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';
import { numberFloorAt, RestoreRows } from '../../state/tables/restore-rows.ts';
import { type LastmileConfig, loadConfig } from '../config/config.ts';
import { becomeServiceUser } from '../config/service-user.ts';
import { policyHash, readPolicyFile } from '../policy/history.ts';
import { RecoveryHold } from '../policy/recovery-hold.ts';
import { requireWritableData } from '../preconditions.ts';
import { assignDataId, dataIdMismatch, hasState } from '../recovery/data-id.ts';
import { loadValidPolicy } from '../recovery/exhaust.ts';
import { freezeEntry } from '../recovery/freezes.ts';
import { appendHistory, epochsOf, readHistory } from '../recovery/missing-history.ts';
import { freezeAllRules } from '../recovery/restore-freeze.ts';
import { claimLogFormat } from '../upgrade/log-format.ts';
import { markIfNew, requireState } from '../wiring/missing-data.ts';
import { openSignedLog } from '../wiring/signed-log.ts';
import type { DiscardOptions, DiscardReport } from './reports.ts';
import { requireOwnedDirectory } from './target.ts';

const MAX_REASON_BYTES = 256;

/** Assigns the ID last, so that a pinned broker cannot start before the decision is audited. */
export async function discardHistory({
  configPath,
  reason,
  isNothingLost,
}: DiscardOptions): Promise<DiscardReport> {
  if (reason.trim() === '' || Buffer.byteLength(reason) > MAX_REASON_BYTES)
    throw new CliError(EXIT.usage, `--reason must give a reason of at most ${MAX_REASON_BYTES} bytes`);
  const config = loadConfig(configPath);
  becomeServiceUser(config);
  requireWritableData(config);
  if (isNothingLost) requireOwnData(config);
  requireState(config);
  const policy = await readPolicyFile(config.policy);
  const { keys } = loadValidPolicy(policy, config.policy);
  for (const directory of [config.state, config.audit.directory]) await requireOwnedDirectory(directory);
  await markIfNew(config.state);
  await using opened = new AsyncDisposableStack();
  const store = opened.adopt(await openState(config.state), (open) => open.close());
  await claimLogFormat(config.audit.directory);
  const catalog = await KeyCatalog.open(portOf(KeyRows, store));
  const signedLog = await openSignedLog({ config, store, catalog, log: createLog() });
  opened.defer(() => signedLog.close());

  const before = await readHistory(signedLog.audit);
  if (isNothingLost && before?.history !== 'missing') throw notASecondBroker();
  if (isNothingLost && before?.onlyLog) throw notASecondBroker();
  if (before === undefined && catalog.all().length > 0)
    throw new CliError(EXIT.usage, `${config.state} has a state with its history, so nothing was discarded`, {
      advice:
        "if it is this broker's, start the broker, with the ID from its file data-id in data_id; otherwise move the state and the audit log aside",
    });
  // A cluster's journal still has the shared state.
  const hasLostState = !isNothingLost && config.cluster === undefined;
  const spent = spendPoolKeys(store, hasLostState);
  const at = new Date().toISOString();
  if (hasLostState) await signedLog.audit.append(freezeEntry(freezeAllRules(store, at)));
  const history = isNothingLost ? 'nothing-lost' : 'discarded';
  const epochs = before?.epochs ?? epochsOf(keys.flatMap(({ guessLimit }) => guessLimit ?? []));
  const { leafIndex } = await appendHistory(signedLog.audit, { ...before, history, why: reason, epochs });
  const { origin } = config.audit;
  if (hasLostState) raiseNumberFloor(store, origin);
  if (hasLostState) await recordRestore(store, config.tokens);
  if (hasLostState) await presumeActive(config, store, policy);
  return { origin, leafIndex, history, dataId: await assignDataId(config), ...spent };
}

/** The file is all that is left of the active policy, so its findings must not stop the start as they do a new broker's. */
async function presumeActive(config: LastmileConfig, store: StateStore, policy: Uint8Array): Promise<void> {
  if (new PolicyRows(store).known().active !== undefined) return;
  const directory = statePath(config.state, 'policies');
  await mkdir(directory, { recursive: true, mode: 0o700 });
  await (await RecoveryHold.open(directory)).begin([], '', policyHash(policy));
}

/** A state that has outlived its log may lack claims that the log had. */
function spendPoolKeys(store: StateStore, hasLostState: boolean): Pick<DiscardReport, 'spentPoolKeys'> {
  if (!hasLostState) return {};
  const claims = new PoolClaimRows(store);
  const { length } = claims.unclaimed();
  claims.spendUnclaimed();
  return length === 0 ? {} : { spentPoolKeys: length };
}

function requireOwnData(config: LastmileConfig): void {
  if (!hasState(config.state)) throw notASecondBroker();
  if (dataIdMismatch(config) !== undefined) throw notASecondBroker();
}

function notASecondBroker(): CliError {
  return new CliError(
    EXIT.usage,
    "--nothing-lost only ends the alert of a new broker that found another broker's keys",
    {
      advice: 'omit it if data was lost',
    },
  );
}

/** CRL and key status numbers must exceed those that the lost log issued. */
function raiseNumberFloor(store: StateStore, origin: string): void {
  const restores = new RestoreRows(store);
  if (restores.last() !== undefined) return;
  const at = new Date().toISOString();
  const sums = JSON.stringify(sumsOf(undefined));
  restores.put({ origin, predecessor: '', at, numberFloor: numberFloorAt(at, undefined), sums });
}
