/** Implements the Admin RPCs that list, create and import keys and remove replicas. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyConsumers } from '../../../keys/consumers/key-consumers.ts';
import type { KeyAdministration } from '../../../keys/key-administration.ts';
import type { KeyVersion } from '../../../keys/key-catalog.ts';
import type { ImportKeyOptions } from '../../../keys/new-key-request.ts';
import type { PoolSummary } from '../../../keys/pools/key-pools.ts';
import { isImported } from '../../../keys/provenance.ts';
import { FirmwareHistory } from '../../../keys/tokens/firmware-history.ts';
import { soleToken } from '../../../keys/tokens-for-key.ts';
import type { ImportKeyRequest__Output } from '../../../proto/gen/lastmile/v1/ImportKeyRequest.ts';
import type { PoolKeyStatus } from '../../../proto/gen/lastmile/v1/PoolKeyStatus.ts';
import { withCallSignal } from '../../wire/call-signal.ts';
import type { AuditServices } from '../audit-service.ts';
import { truncateForAudit } from '../free-text.ts';
import { type OperatorMethods, type OperatorMethodsServices, requireReason } from '../operator-methods.ts';
import { createKeyParameters, importKeyParameters, versionWithKeyApproval } from './key-approval.ts';
import { describeVersion, destructionTimes } from './key-description.ts';
import type { LifecycleServices } from './key-lifecycle-service.ts';
import { requireVotesOnImport } from './known-material.ts';

export interface KeyServices extends LifecycleServices {
  readonly administration: KeyAdministration;
  readonly keyUse: OperatorMethodsServices['keyUse'];
  readonly consumers: KeyConsumers;
  readonly reader: AuditServices['reader'];
}

export function serveKeys({ serve, change, position }: OperatorMethods, services: KeyServices): void {
  const described = (version: KeyVersion) => describeVersion(version, services);
  const versionsOf = (key: string): readonly KeyVersion[] => {
    const versions = services.catalog.versions(key);
    if (versions.length === 0) throw new Failure('REQUEST_INVALID', 'there is no key of that name');
    return versions;
  };

  serve('Admin', 'ListKeyVersions', async ({ withFirmware }, _, call) => {
    const history = withFirmware
      ? await withCallSignal(call, (signal) => FirmwareHistory.read(services.reader, signal))
      : undefined;
    const keys = await describeAll(services.catalog.all(), services, history);
    const poolKeys = services.keyUse.pools.summaries().flatMap((pool) => pool.keys.map(poolKeyStatus));
    return { keys, poolKeys, logKey: services.catalog.logKey };
  });
  serve('Admin', 'GetKey', async ({ key }) => {
    await testAdopted(versionsOf(key), services);
    return {
      versions: await describeAll(versionsOf(key), services),
      rotationSchedule: services.rotations.scheduleOf(key),
    };
  });
  serve('Admin', 'ListKeyConsumers', ({ key }) => {
    const next = versionsOf(key).findLast(({ state }) => state === 'pre-activation');
    const { consumers, hasOthers } = services.consumers.of(key);
    return {
      consumers: consumers.map(({ usedAt, lookedAt, ...consumer }) => ({
        ...consumer,
        hasStated: consumer.accepts !== undefined,
        lastUsedAt: formatTime(usedAt),
        lastLookedAt: formatTime(lookedAt),
      })),
      nextVersion: next?.version ?? 0,
      hasOthers,
    };
  });
  serve('Admin', 'CreateKey', async (request, permission) => {
    const { value, leafIndex } = await change(
      permission,
      {
        algorithms: request.algorithms.slice(0, 8).map(truncateForAudit),
        tokens: request.tokens.slice(0, 16).map(truncateForAudit),
        verify: truncateForAudit(request.verify),
        ...(request.rawSigning ? { rawSigning: true } : {}),
      },
      (note) =>
        versionWithKeyApproval(
          services,
          permission,
          { method: 'Admin.CreateKey', key: request.key, wanted: createKeyParameters(request) },
          note,
          ({ recheck }) => services.administration.create(request, recheck),
        ),
      { key: truncateForAudit(request.key) },
    );
    const isPlaced = request.tokens.length === 0 && value.name !== services.catalog.logKey;
    return {
      versions: [await described(value)],
      log: position(leafIndex),
      soleToken: isPlaced ? soleToken(value, services.keys) : '',
    };
  });
  serve('Admin', 'ImportKey', async (request, permission) => {
    const { value, leafIndex } = await change(
      permission,
      {
        algorithms: request.algorithms.slice(0, 8).map(truncateForAudit),
        token: truncateForAudit(request.token),
        source: request.source ?? '',
        ...(request.rawSigning ? { rawSigning: true } : {}),
        ...(request.narrow ? { narrow: true } : {}),
        ...(request.source === 'narrowDryRun' ? { dryRun: true } : {}),
        ...(request.asIs ? { asIs: true } : {}),
        ...(request.next ? { next: true } : {}),
      },
      async (note) => {
        // Copy field by field: a decoded message keeps its defaults on the prototype, which a spread omits.
        const { key, purpose, algorithms, token, verify, rawSigning, narrow, asIs, next } = request;
        const source = importSource(request);
        const options = {
          key,
          purpose,
          algorithms,
          token,
          verify,
          rawSigning,
          source,
          narrow,
          asIs,
          isNext: next,
        };
        if (request.source === 'narrowDryRun')
          return { wouldNarrow: await services.administration.previewNarrowing(options) };
        // Importing the next version needs the same approval as generating it.
        const isStep = next && services.policy().lifecycleQuorum('Admin.ImportKey', key) === undefined;
        const method = isStep ? 'Admin.PrepareKeyVersion' : 'Admin.ImportKey';
        // Only somebody with direct access to the token can know the object that becomes a key's first version.
        const mayBeKnown = next || 'blob' in source;
        const requireVotes = () => mayBeKnown && requireVotesOnImport(services.policy(), method, key);
        requireVotes();
        const version = await versionWithKeyApproval(
          services,
          permission,
          { method, key, wanted: importKeyParameters(request) },
          note,
          ({ recheck }) =>
            services.administration.importKey({ ...options, onFound: note }, () => {
              recheck();
              requireVotes();
            }),
        );
        return { version };
      },
      { key: truncateForAudit(request.key) },
    );
    const { version, wouldNarrow } = value;
    return { version: version && (await described(version)), wouldNarrow, log: position(leafIndex) };
  });
  serve('Admin', 'TakeOffReplicas', async (request, permission) => {
    const { tokenSerial, keys, reason } = request;
    requireReason(reason);
    const { value, leafIndex } = await change(
      permission,
      {
        token: truncateForAudit(tokenSerial),
        ...(keys.length === 0 ? {} : { keys: keys.slice(0, MAX_AUDITED_NAMES).map(truncateForAudit) }),
        why: reason,
      },
      async (note) => {
        const outcome = await services.administration.takeOff(tokenSerial, keys);
        const taken = outcome.taken.map(({ id }) => id);
        const kept = outcome.kept.map(({ id }) => id);
        note({
          takenOff: taken.slice(0, MAX_AUDITED_NAMES),
          count: taken.length,
          kept: kept.slice(0, MAX_AUDITED_NAMES),
          keptCount: kept.length,
        });
        return { takenOff: taken, kept };
      },
    );
    return { ...value, log: position(leafIndex) };
  });
}

const SELF_TEST_WAIT_MS = 2_000;

/** Only a self-test reveals whether an imported or bound key was once extractable. A hung token delays it only briefly. */
async function testAdopted(versions: readonly KeyVersion[], { keys }: KeyServices): Promise<void> {
  const adopted = versions.filter(isImported);
  const timeout = Promise.withResolvers<void>();
  const timer = setTimeout(timeout.resolve, SELF_TEST_WAIT_MS);
  await Promise.race([Promise.allSettled(adopted.map((version) => keys.test(version))), timeout.promise]);
  clearTimeout(timer);
}

const VERSIONS_PER_TURN = 16;

/** Yields between batches, so that workload requests are served during a long listing. */
async function describeAll(
  versions: readonly KeyVersion[],
  services: KeyServices,
  history?: FirmwareHistory,
) {
  const destroyAt = destructionTimes(services);
  const described = [];
  for (let at = 0; at < versions.length; at += VERSIONS_PER_TURN) {
    if (at > 0) await nextTurn();
    const batch = versions.slice(at, at + VERSIONS_PER_TURN).map(async (version) => ({
      ...(await describeVersion(version, services, destroyAt)),
      madeOnFirmware: history?.madeOn(version) ?? [],
    }));
    described.push(...(await Promise.all(batch)));
  }
  return described;
}

/** Formats a time as RFC 3339. Zero means never and becomes an empty string. */
function formatTime(at: number): string {
  return at === 0 ? '' : new Date(at).toISOString();
}

const MAX_AUDITED_NAMES = 64;

function importSource(request: ImportKeyRequest__Output): ImportKeyOptions['source'] {
  const { publicKeyPem } = request;
  if (request.source === 'ckaId') return { ckaId: request.ckaId ?? '', publicKeyPem };
  if (request.source === 'label') return { label: request.label ?? '', publicKeyPem };
  if (request.source === 'narrowDryRun') {
    const { ckaId = '', label = '' } = request.narrowDryRun ?? {};
    if ((ckaId === '') === (label === ''))
      throw new Failure('REQUEST_INVALID', 'narrow_dry_run needs exactly one of cka_id and label');
    return ckaId === '' ? { label, publicKeyPem } : { ckaId, publicKeyPem };
  }
  const { wrapped } = request;
  if (wrapped === null || wrapped === undefined)
    throw new Failure('REQUEST_INVALID', 'one of cka_id, label or wrapped is required');
  if (publicKeyPem !== '')
    throw new Failure('REQUEST_INVALID', 'the public key of a wrapped key must be set inside `wrapped`');
  return {
    blob: wrapped.blob,
    unwrappingKeyId: wrapped.unwrappingKey,
    mechanism: wrapped.mechanism,
    publicKeyPem: wrapped.publicKeyPem,
  };
}

function poolKeyStatus(found: PoolSummary['keys'][number]): PoolKeyStatus {
  const { key, state } = found;
  return 'workload' in found
    ? { key, state, workload: found.workload, id: found.id, label: found.label }
    : { key, state };
}
