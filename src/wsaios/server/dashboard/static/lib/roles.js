// What the key may do. The server checks every request; this only decides what the pages offer.
import { credential, get } from "./api.js";

const ROLES = ["viewer", "submitter", "operator", "admin", "global admin"];
let known = { key: null, rank: -1 };

/** Learn the role of the key, once for each key. */
export async function loadRole() {
  const key = credential.get();
  if (known.key === key) return;
  const caller = await get("/me");
  known = { key, tenant: caller.tenant, rank: ROLES.indexOf(caller.global_admin ? "global admin" : caller.role) };
}

export const ownTenant = () => known.tenant;

/** Return whether the key has this role or a higher one. */
export const hasRole = (role) => known.key === credential.get() && known.rank >= ROLES.indexOf(role);
