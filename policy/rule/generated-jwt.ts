/** Defines the limit that every generated `sign-jwt` rule has. No freeze ends a JWT, so it must expire soon. */

export const GENERATED_JWT_SECONDS = 3600;
/** The rule's `jwt`, as written. */
export const GENERATED_JWT = { maxLifetime: '1h' } as const;
