/** Finds all patterns that match a name without looking at the others. */

import type { Pattern } from './pattern.ts';

interface IndexNode {
  /** By the next segment of a pattern, wildcards included: no segment of a name is one. */
  readonly next: Map<string, IndexNode | Bud>;
  /** A `**` node stays active whatever segment comes. */
  readonly staysActive: boolean;
  /** How many segments lead here. */
  readonly depth: number;
  /** Of the patterns that end here. */
  readonly values: number[];
}

/**
 * The only pattern with its beginning, until another pattern or a name comes this way. Nodes for all of its segments
 * take more memory than the rest of its rule.
 */
interface Bud {
  readonly segments: readonly string[];
  readonly value: number;
}

/**
 * Patterns sharing their beginnings, so that finding all that match a name costs what matches and not what exists:
 * ten thousand rules about other workloads are never looked at.
 */
export class PatternIndex {
  readonly #root = emptyNode(false, 0);

  add({ segments }: Pattern, value: number): void {
    put(this.#root, { segments, value });
  }

  /** Values of every pattern that matches, each once. `segments` must be of a well-formed name. */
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

function put(node: IndexNode, bud: Bud): void {
  const segment = bud.segments[node.depth];
  if (segment === undefined) {
    if (node.values.at(-1) !== bud.value) node.values.push(bud.value);
    return;
  }
  const child = childOf(node, segment);
  if (child === undefined) node.next.set(segment, bud);
  else put(child, bud);
}

/** A bud that stands there becomes a node. */
function childOf(node: IndexNode, segment: string): IndexNode | undefined {
  const known = node.next.get(segment);
  if (known === undefined || 'next' in known) return known;
  const child = emptyNode(segment === '**', node.depth + 1);
  put(child, known);
  node.next.set(segment, child);
  return child;
}

// `**` may stand for nothing.
function activate(active: Set<IndexNode>, node: IndexNode | undefined): void {
  if (node === undefined) return;
  active.add(node);
  const many = childOf(node, '**');
  if (many !== undefined) active.add(many);
}
