/** Defines the lengths at which the broker cuts lists whose responses have no field to say so. */

export const MAX_OWN_APPROVALS = 1000;
