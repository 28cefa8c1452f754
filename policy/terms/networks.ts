/** The term for `networks`. No gap names a network, because a caller with a stolen credential reads them. */

import { NetworkSet, parseNetwork } from '../names/network.ts';
import { peerAddress } from '../names/peer-address.ts';
import type { RuleDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';
import type { Term } from './term.ts';

const SETS = new WeakMap<readonly string[], NetworkSet>();

export const NETWORKS: Term<'networks', 'networks'> = {
  load: (rule, path, { report }) => ({ networks: loadNetworks(rule, path, report) }),
  references: () => [],
  stage: 'caller',
  allow({ networks }) {
    if (networks === undefined) return undefined;
    const set = networkSetOf(networks);
    return {
      gaps: ({ decisionInputs }) => addressGaps(set, decisionInputs?.peerAddress),
      identityGaps: (_caller, facts) => addressGaps(set, facts?.peerAddress),
    };
  },
  deny({ networks }) {
    if (networks === undefined) return undefined;
    const set = networkSetOf(networks);
    return {
      matches: (_context, inputs) => set.has(inputs.peerAddress) !== false,
      escapes: (_context, inputs) => addressGaps(set, inputs.peerAddress),
    };
  },
  readsClock: () => false,
  authority: ({ networks }) => ({ networks }),
  describe: ({ networks }) => [networks && `from ${networks.join(' or ')}`],
};

/** Parses a loaded rule's `networks` once. */
export function networkSetOf(networks: readonly string[]): NetworkSet {
  return SETS.getOrInsertComputed(networks, () => new NetworkSet(networks));
}

function addressGaps(set: NetworkSet, address = ''): readonly string[] {
  const isInside = set.has(address);
  if (isInside === undefined) return ["the caller's address is not known"];
  return isInside ? [] : [`the caller's address ${peerAddress(address)} is outside the rule's networks`];
}

/** Returns the networks in canonical form and order, so that their spelling voids no approval. */
function loadNetworks({ networks }: RuleDocument, path: YamlPath, report: Report): string[] | undefined {
  if (networks === undefined) return undefined;
  const loaded = new Set<string>();
  for (const [i, text] of networks.entries()) {
    const network = parseNetwork(text);
    if (typeof network !== 'string') loaded.add(network.text);
    else report.refuse([...path, 'networks', i], `${quoteSource(text)} ${network}`);
  }
  return [...loaded].sort();
}
