/** Raises an alarm for key versions on a token outside their allowed regions. */

import { mustBeNamed } from '../../../hsm-adapters/profiles/token-profile.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../keys/key-state.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import { destructionSteps, REPLACED, stepsForFirst, versionName } from './version-steps.ts';

type Catalog = Pick<KeyCatalog, 'all' | 'versions'>;
type Tokens = Pick<TokenKeys, 'tokens' | 'regions'>;

/** A key can be outside its allowed regions if it was pinned after its creation, or restored elsewhere. */
export function residencyAlarms(catalog: Catalog, keys: Tokens): Alarm[] {
  const pinned = catalog
    .all()
    .filter(
      ({ name, state }) => keys.regions.residencyOf(name) !== undefined && !isDestroyedOrDestroying(state),
    );
  return keys.tokens.flatMap((token) => {
    const outside = pinned.filter(
      ({ name, objects }) =>
        !keys.regions.admits(name, token) &&
        objects.some(({ tokenSerial }) => tokenSerial === token.knownSerial),
    );
    const [first, ...more] = outside;
    if (first === undefined) return [];
    const summary = `token ${token.name} holds ${first.id}${more.length === 0 ? '' : ` and ${more.length} more`} outside the allowed residency, so those replicas are not used`;
    return alarm('key-outside-residency', {
      about: outside.map(versionName),
      summary,
      remedy: [
        {
          page: 'docs/guides/retire-keys.md#re-encrypt-data',
          note: 'replace each version in an allowed region, and re-encrypt its data before you destroy it',
        },
        ...stepsForFirst(outside, (version) => [
          ...replacementSteps(version, catalog, keys),
          ...destructionSteps(version, REPLACED),
        ]),
      ],
    });
  });
}

function replacementSteps({ id, name }: KeyVersion, catalog: Catalog, { tokens, regions }: Tokens): Step[] {
  if (catalog.versions(name).at(-1)?.id !== id) return [];
  const homes = tokens
    .filter((token) => regions.admits(name, token) && !mustBeNamed(token, tokens))
    .map((token) => token.name);
  if (homes.length === 0) {
    return [
      {
        page: 'docs/guides/replace-an-hsm.md#add-the-token',
        note: `add a token in a region that ${name} allows`,
      },
    ];
  }
  return [
    { command: lastmileLine`keys prepare ${name} --token ${homes} --reason '…'` },
    { command: lastmileLine`keys rotate ${name} --reason '…'` },
  ];
}
