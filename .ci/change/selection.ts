/**
 * Chooses the tests that check a change at once, and the slower ones that also cover it.
 *
 * - A source file runs the `unit` tests in its folder, its own test, the unit tests that import it directly, and the
 *   rules for layout, imports and exports. The tests of its feature and its other direct importers cover it.
 * - A page runs the unit tests that name it or read every page. The other tests that name it cover it.
 * - A script or data file runs the unit tests that name it. The tests of its feature, and the others that name it,
 *   cover it.
 * - A test runs if it is in the basic tier, and otherwise covers itself.
 * - A test's helper runs the unit tests that use it, and its other users cover it. For `test/fakes/`, only direct
 *   imports count.
 */

import { posix } from 'node:path';
import { featuresOf, hasTopic } from './features.ts';
import { namesFile, type TestSource } from './test-source.ts';

export interface Selection {
  readonly quick: readonly TestSource[];
  readonly covering: readonly TestSource[];
}

const UNIT_SUITES = ['unit', 'heavy'];
/** A changed test of these suites runs at once. The others take minutes, or need root or more tools. */
const BASIC_SUITES = [...UNIT_SUITES, 'smoke', 'integration', 'acceptance'];
const PRODUCT_SOURCE = /^(broker|policy|hsm-adapters)\/.*(?<!\.test)\.ts$/;
/** These read every source file. */
const SOURCE_RULES = /^test\/conformance\/(layout|import-graph|needless-exports|advised-commands)\.test\.ts$/;
/** These compare the files that are generated from the .proto files. */
const PROTO_OUTPUTS = /\/(methods|client-stubs)\.test\.ts$/;

/** True if the test imports the file, has it as a helper, or names it. */
function uses(test: TestSource, path: string): boolean {
  if (path.endsWith('.ts')) return test.imports.includes(path) || test.helpers.includes(path);
  return test.imports.includes(path) || namesFile(test, path);
}

function isBeside(test: TestSource, path: string): boolean {
  if (test.path === path.replace(/\.ts$/, '.test.ts')) return true;
  if (!PRODUCT_SOURCE.test(path)) return false;
  return test.suite === 'unit' && posix.dirname(test.path) === posix.dirname(path);
}

function readsAllOfKind(test: TestSource, path: string): boolean {
  if (PRODUCT_SOURCE.test(path)) return SOURCE_RULES.test(test.path);
  if (path.endsWith('.proto')) return PROTO_OUTPUTS.test(test.path);
  return path.endsWith('.md') && test.text.includes('*.md');
}

function isQuick(test: TestSource, path: string): boolean {
  if (test.path === path) return BASIC_SUITES.includes(test.suite);
  if (!UNIT_SUITES.includes(test.suite)) return false;
  return uses(test, path) || isBeside(test, path) || readsAllOfKind(test, path);
}

function covers(test: TestSource, path: string): boolean {
  if (test.path === path) return true;
  if (UNIT_SUITES.includes(test.suite)) return false;
  if (uses(test, path)) return true;
  if (/\.(test\.ts|md)$/.test(path)) return false;
  return featuresOf(path).some(({ topics }) => topics.some((topic) => hasTopic(test.path, topic)));
}

export function selectTests(tests: readonly TestSource[], paths: readonly string[]): Selection {
  const quick = tests.filter((test) => test.suite === 'smoke' || paths.some((path) => isQuick(test, path)));
  const others = tests.filter((test) => !quick.includes(test));
  return { quick, covering: others.filter((test) => paths.some((path) => covers(test, path))) };
}
