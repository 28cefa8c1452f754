/** Indexes patterns in a trie, to find all that match a name without scanning the others. */

import type { Pattern } from './pattern.ts';

interface IndexNode {
  /** Children by the next pattern segment. Wildcards are ordinary keys, because names cannot contain them. */
  readonly next: Map<string, IndexNode | LazyLeaf>;
  /** True for a `**` node, which matches any further segment. */
  readonly staysActive: boolean;
  readonly depth: number;
  /** The values of the patterns that end here. */
  readonly values: number[];
}

/** The only pattern with its prefix. Expanded on demand, because its nodes would outweigh the rest of the rule. */
interface LazyLeaf {
  readonly segments: readonly string[];
  readonly value: number;
}

/** A trie of patterns. The cost of a lookup depends on the matching patterns, not on the total number. */
export class PatternIndex {
  readonly #root = emptyNode(false, 0);

  add({ segments }: Pattern, value: number): void {
    put(this.#root, { segments, value });
  }

  /** Returns the values of all matching patterns. `segments` must come from a well-formed name. */
  find(segments: readonly string[]): Set<number> {
    let active = new Set<IndexNode>();
    activate(active, this.#root);
    for (const segment of segments) {
      const next = new Set<IndexNode>();
      for (const node of active) {
        if (node.staysActive) activate(next, node);
        activate(next, childOf(node, '*'));
        activate(next, childOf(node, segment));
      }
      active = next;
    }
    const found = new Set<number>();
    for (const node of active) for (const value of node.values) found.add(value);
    return found;
  }
}

function emptyNode(staysActive: boolean, depth: number): IndexNode {
  return { next: new Map(), staysActive, depth, values: [] };
}

function put(node: IndexNode, leaf: LazyLeaf): void {
  const segment = leaf.segments[node.depth];
  if (segment === undefined) {
    if (node.values.at(-1) !== leaf.value) node.values.push(leaf.value);
    return;
  }
  const child = childOf(node, segment);
  if (child === undefined) node.next.set(segment, leaf);
  else put(child, leaf);
}

function childOf(node: IndexNode, segment: string): IndexNode | undefined {
  const known = node.next.get(segment);
  if (known === undefined || 'next' in known) return known;
  const child = emptyNode(segment === '**', node.depth + 1);
  put(child, known);
  node.next.set(segment, child);
  return child;
}

// Also activates a `**` child, which can match zero segments.
function activate(active: Set<IndexNode>, node: IndexNode | undefined): void {
  if (node === undefined) return;
  active.add(node);
  const many = childOf(node, '**');
  if (many !== undefined) active.add(many);
}
