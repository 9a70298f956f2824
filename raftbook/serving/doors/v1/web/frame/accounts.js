// The accounts that were last used in this browser.

export const ACCOUNT = /^[A-Za-z0-9._:-]{1,36}$/;
const ACCOUNTS_KEPT = 8;

/** The latest first. */
export function recentAccounts() {
  return (localStorage.getItem("raftbook.accounts") ?? "").split(" ").filter((name) => ACCOUNT.test(name));
}

/** @param {string} name */
export function rememberAccount(name) {
  localStorage.setItem("raftbook.accounts", [name, ...recentAccounts().filter((other) => other !== name)].slice(0, ACCOUNTS_KEPT).join(" "));
}
