/** Keeps a keyboard user's place when the focused element is removed, as a row is after its deletion. */

/** Moves a lost focus to the closest section that remains. Returns a function that stops this. */
export function keepFocus(): () => void {
  /** The focused element and its ancestors. A dialog counts as the element that opened it. */
  let path: HTMLElement[] = [];
  const remember = (event: Event): void => {
    const elements = event.composedPath().filter((each) => each instanceof HTMLElement);
    if (!elements.some((each) => each.matches('dialog'))) path = elements;
  };
  const observer = new MutationObserver(() => {
    if (document.activeElement !== document.body || path[0]?.isConnected !== false) return;
    const section = path.find((each) => each.matches('section, main') && each.offsetParent !== null);
    if (section === undefined) return;
    section.tabIndex = -1;
    section.focus({ preventScroll: true });
    section.addEventListener('blur', () => section.removeAttribute('tabindex'), { once: true });
  });
  addEventListener('focusin', remember);
  observer.observe(document.body, { childList: true, subtree: true });
  return () => {
    removeEventListener('focusin', remember);
    observer.disconnect();
  };
}
