import { expect, it } from 'vitest';
import { ClientDeclarations } from './client-declarations.ts';

it('stores at most 32 holds, and keeps the most restrictive', () => {
  const declarations = new ClientDeclarations();
  declarations.hold('behind', 1, 1);
  for (let i = 0; i < 40; i++) declarations.hold(`agent-${i}`, 2, 2);
  expect(JSON.parse(declarations.stored).holds).toHaveLength(32);
  expect(declarations.heldVersion(3, 0)).toBe(1);
});

it('does not let a delayed declaration lift a newer hold', () => {
  const declarations = new ClientDeclarations();
  declarations.hold('agent', 1, 20);
  declarations.hold('agent', 2, 10);
  expect(declarations.heldVersion(30, 0)).toBe(1);
});
