/** Applies changes to `tokens` in lastmile.yaml by adding, reconfiguring, or draining and removing tokens. */

import { isDeepStrictEqual } from 'node:util';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import { commandName, lastmile } from '../../base/command-hint.ts';
import { missingFilesOf } from '../../common/config/file-checks.ts';
import { Failure } from '../../common/errors/failure.ts';
import { isLoggedIn, type TokenKeys } from '../../keys/token-keys.ts';
import type { ConfiguredTokens } from '../../keys/tokens/configured-tokens.ts';
import { type LossSources, strandedWithout, testOtherReplicas } from '../../keys/tokens/token-loss-impact.ts';
import type { TokenPool } from '../../keys/tokens/token-pool.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { ReloadableComponent } from '../config/reloadable.ts';

export interface TokenSources extends Pick<LossSources, 'catalog' | 'freezes'> {
  readonly tokens: ConfiguredTokens;
  readonly keys: TokenKeys;
  readonly pool: TokenPool;
}

const MAX_LISTED = 8;

export function tokenChanges(sources: TokenSources): ReloadableComponent {
  const { tokens, keys, pool } = sources;
  const leaving = (next: LastmileConfig) =>
    tokens.all.filter(({ name }) => !next.tokens.some((one) => one.name === name));
  const differs = (config: TokenConfig): boolean => !isDeepStrictEqual(config, tokens.configOf(config.name));

  function objections(next: LastmileConfig): readonly string[] {
    const busy = leaving(next).find((token) => tokens.workers.pins.describe(token).isRunning);
    if (busy !== undefined) return [`tokens[${busy.name}] cannot be removed while its PIN is being changed`];
    return (
      [...strandedWithout(leaving(next), { ...sources, fitness: pool.fitness })]
        // A lost device must be removable, so exempt a token that is both unreachable and drained by an operator.
        .filter(([token]) => isLoggedIn(token) || !token.isDrained)
        .map(([{ name }, ids]) => {
          const listed = `${ids.slice(0, MAX_LISTED).join(', ')}${ids.length > MAX_LISTED ? ` and ${ids.length - MAX_LISTED} more` : ''}`;
          return `tokens[${name}] cannot be removed, because no remaining token serves ${listed}: move them first with ${lastmile`tokens move ${name} --to OTHER --reason '…'`}, or bind a clone's copies with ${commandName('tokens readmit')} (docs/guides/replace-an-hsm.md); an unreachable device can be removed after ${lastmile`tokens drain ${name} --reason '…'`}`;
        })
    );
  }

  return {
    objections: async (next) => {
      await testOtherReplicas(leaving(next), sources);
      return objections(next);
    },
    revertedSettings: (current) =>
      current.tokens
        .filter(differs)
        .map(({ name }) => `token ${name} runs with settings that differ from the file`),
    prepare: async (next, before) => {
      const was = (name: string) => before.tokens.find((one) => one.name === name);
      const added = next.tokens.filter(({ name }) => was(name) === undefined);
      // Retry a token's rolled-back settings when the same file is reloaded, but not when an unrelated key changes.
      const isWanted = (one: TokenConfig) =>
        next.sha256 === before.sha256 || !isDeepStrictEqual(one, was(one.name));
      const changed = next.tokens.filter((one) => !added.includes(one) && differs(one) && isWanted(one));
      refuse([...added, ...changed].flatMap(missingFilesOf));
      const add = await tokens.prepareToAdd(added, next.tokens);
      await tokens.prepareToStart(changed);
      const { undo, unproven } = await reconfigureServing(tokens, changed);
      return {
        undo,
        check: () => {
          refuse(objections(next));
          for (const config of unproven) tokens.workers.requirePinsOfPlan(config);
        },
        commit: async () => {
          const removed = leaving(next);
          for (const token of removed) {
            tokens.remove(token);
            keys.removeToken(token);
          }
          const started = add();
          for (const token of started) keys.addToken(token);
          await Promise.all([
            tokens.recordUsers(next.tokens),
            ...removed.map((token) => pool.forget(token).then(() => token.close())),
            ...unproven.map((config) => tokens.reconfigure(config.name, config)),
          ]);
          await tokens.settled(started);
          await Promise.all(started.map((token) => keys.testRemaining(token)));
        },
      };
    },
  };
}

/**
 * Reconfigures logged-in tokens one at a time, so that a shared wrong PIN costs one attempt, and rolls back on
 * failure. `unproven` has the settings of the other tokens, which apply only at commit: such a token might log in
 * with them, and could not then roll back to settings under which login fails.
 */
async function reconfigureServing(
  tokens: ConfiguredTokens,
  changed: readonly TokenConfig[],
): Promise<{ readonly undo: () => Promise<void>; readonly unproven: readonly TokenConfig[] }> {
  const unproven: TokenConfig[] = [];
  const earlier: TokenConfig[] = [];
  const undo = async (): Promise<void> => {
    for (const config of earlier)
      await tokens
        .reconfigure(config.name, tokens.workers.withAcceptedPin(config))
        .catch((error: unknown) => {
          // The token has already audited the failure, and `revertedSettings` reports it.
          if (!(error instanceof Failure)) throw error;
        });
  };
  try {
    for (const config of changed) {
      if (!isLoggedIn(tokens.workers.named(config.name))) {
        unproven.push(config);
        continue;
      }
      const before = tokens.configOf(config.name);
      await tokens.reconfigure(config.name, config);
      earlier.push(before);
    }
  } catch (error) {
    await undo();
    throw error;
  }
  return { undo, unproven };
}

function refuse(objections: readonly string[]): void {
  if (objections.length > 0) throw new Error(objections.join('; '));
}
