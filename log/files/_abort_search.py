"""Where a search for aborted transactions may stop."""


def ends_search(marker_offset: int, last_stable_offset: int, end: int) -> bool:
    """Whether an entry of a transaction index shows that all transactions with later markers begin at or after `end`.

    Followers of Kafka and of earlier releases may have stored the first offset of a transaction that began after the
    marker as its last stable offset. Others can begin between the two, so that value counts only up to the marker.
    """
    return last_stable_offset >= end and marker_offset + 1 >= end
