// Records and batches. Part of cursus_consumer.hpp.

#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <map>
#include <memory>
#include <mutex>
#include <new>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "details.hpp"
#include "errors.hpp"

// Makes the compiler warn of a result that outlives the object that it refers to. GCC has no such attribute.
#if __has_cpp_attribute(clang::lifetimebound)
#define CURSUS_LIFETIMEBOUND [[clang::lifetimebound]]
#else
#define CURSUS_LIFETIMEBOUND
#endif

namespace [[gnu::visibility("default")]] cursus {

class batch;
struct dead_letter;

namespace detail {

using batch_handle = unique<cursus_batch_t, cursus_batch_free>;
using shared_batch = std::shared_ptr<const cursus_batch_t>;

class loop_lender;

/** A batch, a loop or a call, which lends its records to the program without copying them. */
class lender {
public:
  /** A lent record as a batch, which shares the memory of its fetch response. */
  batch_handle share(const cursus_record_t *lent) const { return select(index_of(lent)); }

  /**
   * A lent record as a batch with memory of its own. The lender keeps that batch too, because a view of a copy's value
   * may outlive the copy: `for (auto record : batch) values.push_back(record.value());`.
   */
  shared_batch detach(const cursus_record_t *lent) const {
    const std::size_t i = index_of(lent);
    const std::lock_guard lock(mutex_);
    if (copies_.size() <= i) copies_.resize(i + 1);
    if (!copies_[i]) {
      const batch_handle source = select(i);
      copies_[i] = detail::take_output<batch_handle>([&](auto out) { return cursus_batch_detach(source.get(), out); });
    }
    return copies_[i];
  }

  /** Call this once the records that were lent so far are no longer valid. */
  void forget_copies() noexcept {
    if (!copies_.empty()) [[unlikely]] {
      copies_.clear();
    }
  }

protected:
  lender() = default;
  ~lender() = default;

  /** The start of the array of lent records. Null if they are lent one at a time. */
  const cursus_record_t *first_ = nullptr;

private:
  virtual batch_handle select(std::size_t i) const = 0;

  std::size_t index_of(const cursus_record_t *lent) const {
    return first_ ? static_cast<std::size_t>(lent - first_) : 0;
  }

  // Several threads may copy the same const record.
  mutable std::mutex mutex_;
  mutable std::vector<shared_batch> copies_;
};

/** Lends the current record of a loop or a call. `Current` is the C function that returns it as a batch. */
template <class Source, cursus_error_t *(*Current)(Source *, cursus_batch_t **)>
class current_record_lender final : public lender {
public:
  explicit current_record_lender(Source *source) : source_(source) {}

private:
  batch_handle select(std::size_t) const override {
    return detail::take_output<batch_handle>([&](auto out) { return Current(source_, out); });
  }

  Source *source_;
};

}  // namespace detail

/**
 * A record. Batches, loops and runs pass it by `const &`, which copies nothing. That reference is valid while any copy of
 * the batch exists, until the loop advances, or until the handler returns.
 *
 * A copy keeps its values for as long as it exists, even after the consumer has closed. It has memory of its own, which
 * its copies share, and keeps no fetch response in memory. It can be acknowledged and committed like the original.
 * The views that a copy returns are valid as long as the copy or the original is.
 */
class record {
public:
  /** Wraps a C record, which must outlive this object and its copies. Only the accessors of its C fields work. */
  explicit record(const cursus_record_t *source) noexcept : record_(source) {}
  /** @private */
  record(const cursus_record_t *source, const detail::lender &owner) noexcept : record_(source), lender_(&owner) {}

  // There is no move constructor, because a lent record must be copied even if it is an rvalue.
  record(const record &other)
      : record_(other.record_), batch_(other.lender_ ? other.lender_->detach(other.record_) : other.batch_) {
    std::size_t count;
    if (other.lender_) record_ = cursus_batch_records(batch_.get(), &count);
  }
  record &operator=(const record &other) {
    record copy(other);
    record_ = copy.record_;
    lender_ = nullptr;
    batch_ = std::move(copy.batch_);
    return *this;
  }

  /** The topic name. Valid for the lifetime of the process. */
  std::string_view topic_name() const { return record_->topic; }
  /** The same as a C string. To compare it, use `topic_name`, because `==` would compare the pointers. */
  const char *topic() const { return record_->topic; }
  std::uint32_t partition() const { return record_->partition; }
  topic_partition place() const { return {topic(), partition()}; }
  std::uint64_t offset() const { return record_->offset; }
  /** The key's bytes. Empty if the record has no key. */
  std::string_view key() const { return bytes(record_->key); }
  /** The value's bytes. */
  std::string_view value() const { return bytes(record_->value); }
  bool is_control() const { return record_->is_control; }
  /** Decodes the optional fields: producer, event and transaction data. */
  record_details details() const { return record_details(as_batch(), 0); }
  /** The origin and the failure of this record, if it is a dead letter. */
  std::optional<cursus::dead_letter> dead_letter() const;

  const cursus_record_t *get() const { return record_; }

protected:
  /** A lent record that keeps its lender alive through `owner`. */
  record(const record &lent, detail::shared_batch owner) noexcept
      : record_(lent.record_), lender_(lent.lender_), batch_(std::move(owner)) {}

private:
  friend class batch;
  friend class consumer;
  friend class detail::loop_lender;

  static std::string_view bytes(const cursus_bytes_t &source) {
    return {reinterpret_cast<const char *>(source.data), source.length};
  }

  detail::shared_batch as_batch() const {
    if (lender_) return lender_->share(record_);
    if (batch_) return batch_;
    throw std::logic_error("this record only wraps a cursus_record_t: use a record of a cursus::batch instead");
  }

  const cursus_record_t *record_;
  /** Null in a copy. */
  const detail::lender *lender_ = nullptr;
  /** In a copy, the batch that has only this record. */
  detail::shared_batch batch_;
};

namespace detail {

/**
 * A record of a temporary batch, which it keeps alive. Its views may end with it, whereas those of any other `record` last
 * as long as their batch, so only this class lets the compiler warn of them.
 */
class temporary_record : public record {
public:
  temporary_record(const record &lent, shared_batch owner) noexcept : record(lent, std::move(owner)) {}
  using record::operator=;

  std::string_view key() const CURSUS_LIFETIMEBOUND { return record::key(); }
  std::string_view value() const CURSUS_LIFETIMEBOUND { return record::value(); }
};

/** Lends the records of a loop through one `record`, which saves destroying one for each. */
class loop_lender {
public:
  explicit loop_lender(cursus_iteration_t *source) : lender_(source), lent_(nullptr, lender_) {}

  /** Ends the loan of the previous record, and lends the loop's current one. Returns null if there is none. */
  const record *lend(const cursus_record_t *current) noexcept {
    lender_.forget_copies();
    lent_.record_ = current;
    return current ? &lent_ : nullptr;
  }

private:
  current_record_lender<cursus_iteration_t, cursus_iteration_last> lender_;
  record lent_;
};

/** What the copies of a batch share: the C batch, and a `record` for each of its records. */
class batch_lender final : public lender {
public:
  explicit batch_lender(batch_handle source) : batch_(std::move(source)) {
    std::size_t count = 0;
    const cursus_record_t *all = cursus_batch_records(get(), &count);
    record *lent = std::allocator<record>().allocate(count);
    for (std::size_t i = 0; i < count; i++) std::construct_at(lent + i, all + i, *this);
    first_ = all;
    records_ = {lent, count};
  }
  // Lent records own nothing, so this saves the loop over their destructors.
  ~batch_lender() { std::allocator<record>().deallocate(records_.data(), records_.size()); }

  const cursus_batch_t *get() const { return batch_.get(); }
  std::span<const record> records() const { return records_; }

private:
  batch_handle select(std::size_t i) const override {
    return detail::take_output<batch_handle>([&](auto out) { return cursus_batch_slice(get(), i, i + 1, out); });
  }

  batch_handle batch_;
  std::span<record> records_;
};

}  // namespace detail

/** An immutable range of records. Copies share the record data. */
class batch {
public:
  using iterator = std::span<const record>::iterator;
  using const_iterator = iterator;
  using value_type = record;

  /** Creates an empty batch. */
  batch() = default;
  /** Takes ownership of a C batch. */
  explicit batch(cursus_batch_t *source) {
    if (!source) return;
    lender_ = std::make_shared<const detail::batch_lender>(handle(source));
    records_ = lender_->records();
  }
  batch(const batch &) = default;
  batch(batch &&other) noexcept { swap(other); }
  batch &operator=(batch other) noexcept {
    swap(other);
    return *this;
  }

  void swap(batch &other) noexcept {
    std::swap(lender_, other.lender_);
    std::swap(records_, other.records_);
    std::swap(incomplete_, other.incomplete_);
  }

  iterator begin() const CURSUS_LIFETIMEBOUND { return complete().records_.begin(); }
  iterator end() const CURSUS_LIFETIMEBOUND { return records_.end(); }
  std::size_t size() const { return complete().records_.size(); }
  bool empty() const { return size() == 0; }
  const record &operator[](std::size_t i) const &CURSUS_LIFETIMEBOUND { return complete().records_[i]; }
  /** Record `i` of a temporary batch, as a `record` that stays valid. */
  detail::temporary_record operator[](std::size_t i) const && { return {(*this)[i], shared()}; }
  /** Decodes the optional fields of record `i`: producer, event and transaction data. */
  record_details details(std::size_t i) const { return record_details(shared(), i); }
  /** The origin and the failure of record `i`, if it is a dead letter. */
  std::optional<cursus::dead_letter> dead_letter(std::size_t i) const;

  /** The offsets that committing this batch would commit: the last offset plus one, per partition. */
  offsets next_offsets() const {
    return detail::offsets_of([&](auto out) { return cursus_batch_next_offsets(get(), out); });
  }
  /** Concatenates batches of the same consumer. */
  [[nodiscard]] static batch join(const std::vector<batch> &batches) {
    std::vector<const cursus_batch_t *> all;
    for (const auto &one : batches) all.push_back(one.get());
    return from_output([&](auto out) { return cursus_batch_join(all.data(), all.size(), out); });
  }
  /** Builds a batch from records of the same consumer, in their order, to commit or acknowledge them together. */
  [[nodiscard]] static batch from_records(std::span<const record> records) {
    std::vector<detail::shared_batch> owners;
    std::vector<const cursus_batch_t *> all;
    for (const auto &one : records) {
      owners.push_back(one.as_batch());
      all.push_back(owners.back().get());
    }
    return from_output([&](auto out) { return cursus_batch_join(all.data(), all.size(), out); });
  }
  /** The records in the range [first, last), as a batch that can be committed separately. */
  [[nodiscard]] batch slice(std::size_t first, std::size_t last) const {
    return from_output([&](auto out) { return cursus_batch_slice(get(), first, last, out); });
  }
  /** The records at the given indices, in that order. */
  [[nodiscard]] batch select(const std::vector<std::size_t> &indices) const {
    return from_output([&](auto out) { return cursus_batch_select(get(), indices.data(), indices.size(), out); });
  }
  /** Splits the batch by partition. Each part keeps its records' order, and can be committed separately. */
  [[nodiscard]] std::map<topic_partition, batch> by_partition() const {
    std::map<topic_partition, std::vector<std::size_t>> indices;
    for (std::size_t i = 0; i < size(); i++) indices[(*this)[i].place()].push_back(i);

    std::map<topic_partition, batch> parts;
    for (const auto &[place, selected] : indices) parts.emplace(place, select(selected));
    return parts;
  }
  /** A copy that does not keep whole fetch responses in memory. Use it to retain a few records. */
  [[nodiscard]] batch detach() const {
    return from_output([&](auto out) { return cursus_batch_detach(get(), out); });
  }
  /**
   * The group membership under which the batch was read. Null if it is empty or was read without a group. Throws if one
   * transaction cannot cover the batch's topics: see `cursus_batch_get_group_metadata`.
   */
  cursus::group_metadata group_metadata() const {
    return detail::take_output<cursus::group_metadata>(
        [&](auto out) { return cursus_batch_get_group_metadata(get(), out); });
  }

  const cursus_batch_t *get() const {
    if (complete().lender_) return lender_->get();
    // Never freed: the destructor of a global may still use an empty batch.
    static const cursus_batch_t *const none =
        detail::take_output<handle>([](auto out) { return cursus_batch_join(nullptr, 0, out); }).release();
    return none;
  }

private:
  friend class call;
  friend class consumer;
  template <class>
  friend class iteration;

  using handle = detail::batch_handle;

  template <class Call>
  static batch from_output(Call call) {
    return batch(detail::take_output<handle>(call).release());
  }

  const batch &complete() const {
    if (incomplete_) std::rethrow_exception(incomplete_);
    return *this;
  }

  detail::shared_batch shared() const { return {lender_, get()}; }

  std::shared_ptr<const detail::batch_lender> lender_;
  std::span<const record> records_;
  /** What reading the batch throws, if it is the original of an incomplete dead letter. */
  std::exception_ptr incomplete_;
};

/**
 * Where a dead letter came from and how it failed. A letter that fails again keeps its first origin and group. The
 * attempts, cause, location and time are those of the latest failure.
 */
struct dead_letter {
  /** The original's topic. */
  std::string topic;
  /** The original's partition. */
  std::uint32_t partition = 0;
  /** The original's offset. */
  std::uint64_t offset = 0;
  /** The `group_id` of the consumer that gave up on the original, if it had one. */
  std::optional<std::string> group;
  /** The number of attempts that were made. */
  std::uint32_t attempts = 0;
  /** The handler's error. */
  std::string cause;
  /** Where the handler raised the error, if that is known. */
  std::optional<std::string> location;
  /** When the letter was written. Letters from version 0.2.0 have no time. */
  std::optional<std::chrono::time_point<std::chrono::system_clock, std::chrono::milliseconds>> time;
  /** The original's metadata. */
  std::optional<std::string> metadata;
  /** True if the original's metadata, producer and transaction fields were too large for the letter. */
  bool details_omitted = false;
  /**
   * One record, as the handler first received it. It cannot be committed; commit the letter instead. If the letter is
   * `incomplete`, reading this batch throws `invalid_state_error`.
   */
  batch original;
  /** True if the original's key or value was too large for the letter. The record must then be read from its topic. */
  bool incomplete = false;
};

inline std::optional<dead_letter> batch::dead_letter(std::size_t i) const {
  const unique<cursus_dead_letter_t, cursus_dead_letter_free> source(cursus_record_any_dead_letter(get(), i));
  if (!source) return std::nullopt;

  cursus::dead_letter letter;
  letter.original = batch(cursus_batch_copy(cursus_dead_letter_original(source.get())));
  letter.topic = letter.original[0].topic();
  letter.partition = letter.original[0].partition();
  letter.offset = letter.original[0].offset();
  letter.metadata = letter.original.details(0).metadata;
  if (cursus_error_t *problem = cursus_dead_letter_check(source.get())) {
    letter.incomplete = true;
    letter.original.incomplete_ = std::make_exception_ptr(invalid_state_error(problem));
  }

  letter.attempts = cursus_dead_letter_attempts(source.get());
  letter.cause = cursus_dead_letter_cause(source.get());
  letter.details_omitted = cursus_dead_letter_details_omitted(source.get());
  if (const char *name = cursus_dead_letter_group(source.get())) letter.group = name;
  if (const char *location = cursus_dead_letter_location(source.get())) letter.location = location;
  if (std::int64_t time = 0; cursus_dead_letter_time_ms(source.get(), &time)) {
    letter.time.emplace(std::chrono::milliseconds(time));
  }
  return letter;
}

inline std::optional<dead_letter> record::dead_letter() const {
  return batch(cursus_batch_copy(as_batch().get())).dead_letter(0);
}

inline batch handler_failed_error::records() const { return batch(cursus_batch_copy(cursus_error_records(get()))); }

}  // namespace cursus
