// The accounts that were last used in this browser.

export const ACCOUNT = /^[A-Za-z0-9._:-]{1,36}$/;
const ACCOUNTS_KEPT = 8;

/** The account of this tab first, and then the latest of any tab. */
export function recentAccounts() {
  const names = [sessionStorage, localStorage].flatMap((storage) => (storage.getItem("raftbook.accounts") ?? "").split(" "));
  return [...new Set(names)].filter((name) => ACCOUNT.test(name));
}

/** @param {string} name */
export function rememberAccount(name) {
  sessionStorage.setItem("raftbook.accounts", name);
  localStorage.setItem("raftbook.accounts", recentAccounts().slice(0, ACCOUNTS_KEPT).join(" "));
}
