/** Creates the log key of a new broker under `audit.create_key`. Replacing a log key is always an operator's decision. */

import { isServing, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { auditedBrokerChange } from '../../audit/entry/audited-change.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { commandName, lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { messageOf } from '../../base/unknown.ts';
import { asFailure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { KeyAdministration } from '../../keys/key-administration.ts';
import { type KeyCatalog, settingsOf } from '../../keys/key-catalog.ts';
import { verifierKeyOf } from '../../keys/log-key/log-signers.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { PolicyHolder } from '../policy/policy-holder.ts';
import { earlierKeyOn } from '../recovery/missing-history.ts';
import { RESTORE_ENTRY } from '../recovery/restored.ts';
import type { CreationObstacle } from '../status/log-key.ts';

/** Startup then goes on while a slow device generates the key, because systemd ends a start that takes two minutes. */
export const FIRST_KEY_WAIT_MS = 45_000;

interface FirstLogKeyOptions {
  readonly configuration: { readonly current: LastmileConfig };
  readonly policy: Pick<PolicyHolder, 'current'>;
  readonly catalog: KeyCatalog;
  readonly keys: { readonly tokens: readonly TokenAdapter[] };
  readonly administration: KeyAdministration;
  readonly audit: Sequencer;
  readonly log: Log;
}

export class FirstLogKey {
  /** Why the key was not created, and what to do about it. */
  obstacle: CreationObstacle | undefined;
  readonly #options: FirstLogKeyOptions;
  readonly #work = new SerialWork();
  #triedWith = '';

  constructor(options: FirstLogKeyOptions) {
    this.#options = options;
  }

  /** Tries again only after the setting or a token has changed, so that failures cannot fill the log. Never rejects. */
  ensure(): Promise<void> {
    return this.#work.enqueue(async () => {
      const { configuration, catalog, keys } = this.#options;
      const { key, createKey } = configuration.current.audit;
      const inputs = `${createKey} ${keys.tokens.map((token) => [isServing(token), token.loginGeneration])}`;
      if (inputs === this.#triedWith || catalog.versions(key).length > 0) return;
      this.#triedWith = inputs;
      this.obstacle = createKey && (await this.#create(key, createKey));
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#work.settled();
  }

  /** Returns the obstacle, if any. */
  async #create(key: string, algorithm: string): Promise<CreationObstacle | undefined> {
    const { keys, audit, administration, log } = this.#options;
    const command = lastmileLine`keys create ${key} --purpose sign --algorithm ${algorithm}`;
    try {
      const refusal = await this.#refusal(key);
      if (refusal !== undefined) {
        return {
          why: refusal,
          remedy: [
            { command, when: 'the log has no earlier key to restore, and no other member creates one' },
          ],
        };
      }
      const cause = { key, by: 'lastmile', reason: 'audit.create_key' };
      const algorithms = [algorithm];
      await auditedBrokerChange(audit, 'Admin.CreateKey', cause, { algorithms }, async (note) => {
        const request = { key, purpose: 'sign', algorithms, tokens: [], modulusBits: 0, verify: '' };
        const version = await administration.create(request);
        const verifierKey = verifierKeyOf(audit.origin, version.objects[0]!);
        note({ settings: settingsOf(version), verifierKey });
        log('warn', 'created the log key: keep its verifier key where this machine cannot modify it', {
          verifierKey,
        });
      });
      return undefined;
    } catch (error) {
      const why = messageOf(error);
      if (asFailure(error).reason !== 'OPERATION_UNSUPPORTED') return { why, remedy: [{ command }] };
      return unsupportedObstacle(why, key, algorithm, keys.tokens[0]?.name ?? 'TOKEN');
    }
  }

  async #refusal(key: string): Promise<string | undefined> {
    const { configuration, catalog, keys, audit, administration, policy } = this.#options;
    const founder = configuration.current.cluster?.members[0]?.origin ?? audit.origin;
    if (founder !== audit.origin) {
      return `the brokers of a cluster share one log key, which ${founder} creates`;
    }
    if ((await catalog.nextNumber(key)) > 1) return 'the audit log shows that this broker had one';
    for (const operation of [RESTORE_ENTRY.operation, 'state.restore'])
      if ((await audit.reader.query({ operation, limit: 1 })).length > 0) return 'this broker was restored';
    if (policy.current.lifecycleQuorum('Admin.CreateKey', key)) return 'the policy requires an approval';
    // Any token may hold an earlier key.
    const away = keys.tokens.find((token) => !isServing(token));
    if (away !== undefined) return `it waits until token ${away.name} is ready`;
    await administration.removeLeftovers();
    for (const token of keys.tokens) {
      // Any generated key that the catalog lacks counts, since the log key may be lost, renamed or imported.
      const label = (await earlierKeyOn(token, catalog.all()))?.label;
      if (label !== undefined)
        return `token ${token.name} has the key ${label} of an earlier or another broker; if this broker's data is missing, mount it or see ${commandName('restore')}`;
    }
    return undefined;
  }
}

function unsupportedObstacle(why: string, key: string, algorithm: string, token: string): CreationObstacle {
  const byVendor = "a sign-only P-256 key labelled lastmile-log with the vendor's tools";
  const command = lastmileLine`keys import ${key} --purpose sign --algorithm ES256 --token ${token} --label lastmile-log`;
  const remedy: Remedy = [{ command, when: `you have generated ${byVendor}` }];
  if (algorithm === 'ES256') return { why, remedy };
  const when = 'the token can generate P-256 keys';
  return {
    why,
    remedy: [{ setting: 'audit.create_key', note: 'set it to ES256, and reload', when }, ...remedy],
  };
}
